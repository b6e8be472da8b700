internal import MartletBolt

/// A copy of one committed version of the backend's file, read in pieces while commits continue. Saved snapshots are
/// made from it. Together the pieces form a complete file. Safe to use from any thread.
public final class BackendCopy: Sendable {
    private let image: HotBackup

    init(_ image: HotBackup) { self.image = image }

    /// The size of the whole copy in bytes.
    public var size: Int64 { image.size }

    /// Reads a piece of this copy of the backend's file. Pieces may have any size and order. O(count), with a read from
    /// the disk.
    /// - Returns: `count` bytes from `offset`, fewer only at the end.
    /// - Throws: on a failed read, or if the copy has expired because it kept too many pages from being reused.
    public func read(at offset: Int64, count: Int) throws(BackendError) -> [UInt8] {
        let bytes: [UInt8]
        do throws(BoltError) { bytes = try image.read(at: offset, count: count) } catch { throw BackendError(error) }
        precondition(
            bytes.count == count || offset + Int64(bytes.count) >= size,
            "\(bytes.count) bytes instead of \(count) at \(offset) of \(size)")
        return bytes
    }

    /// Appends `count` bytes of the copy from `offset` to `output`, which must have the capacity for them. After an
    /// error the appended bytes are invalid.
    public func read(at offset: Int64, count: Int, into output: inout OutputRawSpan) throws(BackendError) {
        precondition(output.freeCapacity >= count, "no room for \(count) bytes")
        do throws(BoltError) { try image.read(at: offset, count: count, into: &output) } catch {
            throw BackendError(error)
        }
    }

    /// Ends this copy, so that the backend's file can reuse the pages that it was reading. A second call has no effect.
    public func close() { image.close() }
}

extension BackendFile {
    /// Begins to copy the last committed version.
    /// - Parameter name: name of the copy in reports of long readers.
    public func beginCopy(named name: String) throws(BackendError) -> BackendCopy {
        do throws(BoltError) { return BackendCopy(try database.beginCopy(named: name)) } catch {
            throw BackendError(error)
        }
    }
}
