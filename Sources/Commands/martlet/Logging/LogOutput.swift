internal import Base
internal import Logging
internal import MartletPlatformLinux

/// A destination of log lines. A log that cannot be written must not stop the member: errors are dropped.
protocol LogOutput: Sendable {
    /// Writes one log line, which ends with a line feed.
    mutating func write(_ line: [UInt8], level: Logger.Level)
}

extension OutputFile: LogOutput {
    func write(_ line: [UInt8], level: Logger.Level) { write(line) }
}

/// The systemd journal, with its native protocol. Lines that it does not accept are written to standard error.
struct JournalOutput: LogOutput {
    private let sender: DatagramSender

    /// - Parameter path: the path of the journal's socket.
    init(path: String) throws(ValueError) {
        do {
            sender = try DatagramSender(to: path)
        } catch {
            throw ValueError("--log-outputs=systemd/journal: \(error); use stderr where systemd does not run")
        }
    }

    func write(_ line: [UInt8], level: Logger.Level) {
        // A message may contain line feeds, so it is preceded by its length: eight bytes, little-endian.
        let message = line.dropLast()
        var datagram = Array("PRIORITY=\(Self.priority(of: level))\nSYSLOG_IDENTIFIER=martlet\nMESSAGE\n".utf8)
        for shift in stride(from: 0, to: 64, by: 8) {
            datagram.append(UInt8(truncatingIfNeeded: message.count >> shift))
        }
        datagram += message
        datagram.append(UInt8(ascii: "\n"))
        if !sender.send(datagram) { OutputFile.errors.write(line, level: level) }
    }

    /// Returns the syslog(3) priority of a log level.
    private static func priority(of level: Logger.Level) -> Int {
        switch level {
        case .trace, .debug: 7
        case .info, .notice: 6
        case .warning: 4
        case .error: 3
        case .critical: 2
        }
    }
}
