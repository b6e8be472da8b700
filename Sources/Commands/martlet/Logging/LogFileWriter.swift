package import Base
internal import FoundationEssentials
internal import Glibc
internal import Logging
package import MartletPlatformLinux
internal import Platform
internal import Synchronization

/// Writes log lines to the outputs. Each line is a single write to each output, from any thread.
package final class LogFileWriter: Sendable {
    package static let journalSocket = "/run/systemd/journal/socket"

    private let outputs: Mutex<[any LogOutput]>
    /// The queue that writes the lines on another thread, or nil to write them on the caller's thread.
    let queue: LogQueue?

    package init(outputs: [OutputFile]) {
        self.outputs = Mutex(outputs)
        queue = nil
    }

    /// - Parameters:
    ///   - names: the outputs: `default` or `stderr`, `stdout`, `systemd/journal`, or paths of files to append to.
    ///   - rotation: the rotation settings for files, or nil to let the files grow.
    ///   - journal: the path of the socket of systemd's journal.
    /// - Throws: etcd's error text for an output that cannot be opened.
    package init(
        names: [String], rotation: LogRotation? = nil, journal: String = LogFileWriter.journalSocket,
        queue: LogQueue? = nil
    ) throws(ValueError) {
        self.queue = queue
        var opened: [any LogOutput] = []
        for name in names {
            switch name {
            case "default", "stderr": opened.append(OutputFile.errors)
            case "stdout": opened.append(OutputFile.output)
            case "systemd/journal": opened.append(try JournalOutput(path: journal))
            default:
                if let rotation {
                    // Like etcd, create the directory only if rotation is on. A failure is reported when the file is
                    // opened.
                    if let slash = name.lastIndex(of: "/") {
                        try? FileManager.default.createDirectory(
                            atPath: String(name[...slash]), withIntermediateDirectories: true)
                    }
                    opened.append(try RotatingLogFile(name, rotation))
                } else {
                    opened.append(try Self.openForAppending(name))
                }
            }
        }
        outputs = Mutex(opened)
    }

    func write(_ line: [UInt8], level: Logger.Level) {
        guard let queue else { return writeNow(line, level: level) }
        queue.submit(bytes: line.count) { self.writeNow(line, level: level) }
    }

    private func writeNow(_ line: [UInt8], level: Logger.Level) {
        outputs.withLock { outputs in
            for index in outputs.indices { outputs[index].write(line, level: level) }
        }
    }

    static func openForAppending(_ path: String, isPrivate: Bool = false) throws(ValueError) -> OutputFile {
        // Create the file with private permissions first. If that fails, the open below reports the error.
        if isPrivate, case let made = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600), made >= 0 {
            close(made)
        }
        do { return try OutputFile(appendingTo: path) } catch {
            throw ValueError("couldn't open sink \"\(path)\": \(error)")
        }
    }
}
