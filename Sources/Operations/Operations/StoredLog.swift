internal import Base
internal import MartletPlatformLinux
internal import MartletRaftProto
internal import MartletWAL
internal import Platform
internal import RaftCore

/// The end of a write-ahead log, read without a lock and without a change.
struct StoredLog {
    private(set) var entries: [Entry] = []
    private(set) var hardState: HardState = HardState()
    private(set) var owner: WALMetadata?
    /// The snapshot with the highest index.
    private(set) var snapshot: WALSnapshot = WALSnapshot()
    /// Of the last entry, whether it is kept or not.
    private(set) var end: (term: Term, index: LogIndex) = (.zero, .zero)
    /// The entries that are wanted, were on the disk, and lie in or behind a hole. Later ones may be lost, too.
    private(set) var loss: LogLoss?

    /// - Parameter index: the entries behind it are kept; nil for those behind the last snapshot.
    init(_ directory: String, after index: LogIndex?) throws {
        let disk: LinuxDisk = LinuxDisk()
        var reader: RecordReader = try RecordReader(
            WriteAheadLog.segmentNames(on: disk, directory).map { name in
                let path: String = "\(directory)/\(name)"
                return SegmentFile(name: name, path: path, file: try disk.open(path, .read))
            })
        do {
            while let record = try reader.next() {
                switch try reader.content(of: record, after: hardState) {
                case .entry(let entry):
                    // It replaces those of a former leader.
                    while let last = entries.last, last.index >= entry.index { entries.removeLast() }
                    if entry.index > index ?? .zero { entries.append(entry) }
                    end = (entry.term, entry.index)
                case .metadata(let data): owner = try WALMetadata(decoding: data)
                case .state(let state): hardState = state
                case .snapshot(let found):
                    if found.index > snapshot.index { snapshot = found }
                    if index == nil { entries.removeAll { $0.index <= found.index } }
                case .crc: break
                }
            }
        } catch let error as WALError where error.isRepairable {
            // A write that a crash has torn was never acknowledged. A hole looks the same here.
        }
        let hole: WALHole? = try WriteAheadLog.findHole(on: disk, directory: directory)
        // Without its head and without records behind that, nothing tells what the last segment held.
        guard reader.offset > 0 || hole != nil && owner != nil else {
            throw WALError.emptySegment(file: reader.fileName)
        }
        if let hole, hole.durableIndex > index ?? .zero {
            let first: LogIndex = max(hole.lastIndex, index ?? .zero).next()
            loss = LogLoss(
                entries: first.rawValue...hole.durableIndex.rawValue, file: "\(directory)/\(hole.file)",
                offset: hole.offset)
        }
    }
}

/// Entries that a log has lost, although they were durable and may have been acknowledged.
package struct LogLoss: CustomStringConvertible {
    package let entries: ClosedRange<UInt64>
    let file: String
    let offset: Int64

    package var description: String {
        "records are missing in \(file) at position \(offset): the entries from \(entries.lowerBound) to at least "
            + "\(entries.upperBound) are lost"
    }
}
