package import Base
internal import Dispatch
internal import Glibc
package import Logging
internal import MartletPlatformLinux
internal import Platform
internal import Synchronization

/// Writes the audit log to the file of `--audit-log-path`. Event loops add lines to a bounded buffer, and a dedicated
/// thread writes them, so a slow disk delays no call. Lines that do not fit in the buffer or cannot be written are
/// dropped, and their count is written to the log instead.
package final class AuditLog: Sendable {
    /// The default limit on the bytes of buffered lines, not counting the batch that is being written.
    package static let defaultLimit: Int = 16 << 20
    /// The pause between two writes, in microseconds. It also ensures that rotated files get different timestamps in
    /// their names.
    private static let pause: UInt32 = 20_000

    private struct Buffer {
        var lines: [UInt8] = []
        /// The number of lines that were dropped after those in `lines`. After one line is dropped, all later ones are
        /// too, until the buffer is written. The log can then report the count exactly where the lines are missing.
        var dropped: Int = 0
        var isClosed: Bool = false
    }

    private let limit: Int
    private let buffer: Mutex<Buffer> = Mutex(Buffer())
    private let parker: Parker = Parker()
    private let finished: DispatchSemaphore = DispatchSemaphore(value: 0)

    /// Opens the file for appending. A new file is readable only by its owner.
    package convenience init(path: String, rotation: LogRotation?, logger: Logger) throws(ValueError) {
        var never: LogRotation = LogRotation()
        never.fileBytes = .max
        var file: RotatingLogFile
        do { file = try RotatingLogFile(path, rotation ?? never, isPrivate: true) } catch {
            throw ValueError("--audit-log-path: \(error)")
        }
        try self.init(logger: logger) { file.append($0) }
    }

    /// - Parameter write: writes a batch of lines, and returns the number of bytes written. It may block.
    package init(limit: Int = defaultLimit, logger: Logger, write: sending @escaping ([UInt8]) -> Int)
        throws(ValueError)
    {
        self.limit = limit
        do { _ = try spawnThread(named: "audit") { self.run(write, logger) } } catch {
            throw ValueError("--audit-log-path: \(error)")
        }
    }

    /// Adds a line to the buffer, or drops it if the buffer is full. Never waits for the disk.
    package func append(_ line: [UInt8]) {
        let isFirst: Bool = buffer.withLock { buffer in
            let wasEmpty: Bool = buffer.lines.isEmpty && buffer.dropped == 0
            if buffer.dropped == 0, buffer.lines.count + line.count <= limit {
                buffer.lines += line
            } else {
                buffer.dropped += 1
            }
            return wasEmpty
        }
        if isFirst { parker.unpark() }
    }

    /// Waits until the buffered lines are written, but at most `seconds`, because the disk may hang.
    package func close(within seconds: Int = 2) {
        buffer.withLock { $0.isClosed = true }
        parker.unpark()
        _ = finished.wait(timeout: .now() + .seconds(seconds))
    }

    private func run(_ write: ([UInt8]) -> Int, _ logger: Logger) {
        var batch: Buffer = Buffer()
        // `lost` counts the dropped lines that the log has not reported yet. `isTorn` is whether the file ends in a
        // partial line.
        var lost = 0
        var isTorn = false
        var isFailing = false
        repeat {
            if lost == 0 { parker.park() } else { parker.park(until: LinuxClock().now() + .seconds(1)) }
            usleep(Self.pause)
            batch.lines.removeAll(keepingCapacity: batch.lines.capacity <= 1 << 20)
            batch.dropped = 0
            buffer.withLock { swap(&$0, &batch) }
            if lost > 0 {
                let note: [UInt8] = (isTorn ? [10] : []) + Self.note(dropped: lost)
                let written: Int = write(note)
                if written > 0 { isTorn = note[written - 1] != 10 }
                if written == note.count { lost = 0 }
            }
            let written: Int = lost > 0 || batch.lines.isEmpty ? 0 : write(batch.lines)
            if written > 0 { isTorn = batch.lines[written - 1] != 10 }
            lost += batch.lines[written...].count { $0 == 10 } + batch.dropped
            if lost > 0, !isFailing { logger.warning("the audit log drops lines: its disk is too slow, or full") }
            isFailing = lost > 0
        } while !batch.isClosed
        if lost > 0 { _ = write((isTorn ? [10] : []) + Self.note(dropped: lost)) }
        finished.signal()
    }

    private static func note(dropped: Int) -> [UInt8] {
        let time: String = RFC3339.text(milliseconds: LinuxClock().unixMilliseconds())
        return Array((#"{"time":"\#(time)","dropped":\#(dropped)}"# + "\n").utf8)
    }
}
