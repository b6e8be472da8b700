internal import Base
internal import Dispatch
internal import Glibc
internal import Logging
internal import MartletGzip
internal import MartletPlatformLinux
internal import Platform

/// A log file that is renamed when it is full. Old files are compressed and deleted on a separate thread.
struct RotatingLogFile: LogOutput {
    /// The number of bytes of a rotated file that are read and compressed at a time.
    private static let partBytes = 1 << 20

    private let path: String
    private let backups: LogBackups
    private let rotation: LogRotation
    /// Whether only the owner may read new files.
    private let isPrivate: Bool
    private let cleaning = DispatchQueue(label: "log-rotation", qos: .utility)
    private var file: OutputFile
    private var bytes: Int

    /// Opens the log file, and appends to it if it exists.
    init(_ path: String, _ rotation: LogRotation, isPrivate: Bool = false) throws(ValueError) {
        self.isPrivate = isPrivate
        self.path = path
        self.rotation = rotation
        backups = LogBackups(of: String(path.split(separator: "/").last ?? ""))
        file = try LogFileWriter.openForAppending(path, isPrivate: isPrivate)
        bytes = file.size
        clean()
    }

    mutating func write(_ line: [UInt8], level: Logger.Level) { _ = append(line) }

    /// Appends lines to the file, and rotates it first if they do not fit.
    /// - Returns: the number of bytes that have reached the file.
    mutating func append(_ lines: [UInt8]) -> Int {
        if bytes > 0 && bytes + lines.count > rotation.fileBytes { rotate() }
        let before: Int = file.size
        let written: Int = file.write(lines) ? lines.count : min(max(file.size - before, 0), lines.count)
        bytes += written
        return written
    }

    /// Renames the full file and opens a new one. If that fails, writing continues in the old file, and rotation is
    /// retried after another `fileBytes` bytes.
    private mutating func rotate() {
        bytes = 0
        let old = directory + "/" + backups.name(at: now)
        guard rename(path, old) == 0, let new = try? LogFileWriter.openForAppending(path, isPrivate: isPrivate) else {
            return
        }
        file = new
        clean()
    }

    private var directory: String {
        path.lastIndex(of: "/").map { path[...$0] + "." } ?? "."
    }

    /// The current time in milliseconds, as it appears in the names of rotated files: UTC or local time.
    private var now: Int64 {
        let milliseconds: Int64 = LinuxClock().unixMilliseconds()
        guard rotation.hasLocalTime else { return milliseconds }
        var seconds: time_t = time_t(milliseconds / 1000)
        var local: tm = tm()
        localtime_r(&seconds, &local)
        return milliseconds + Int64(local.tm_gmtoff) * 1000
    }

    private func clean() {
        cleaning.async { [directory, backups, rotation, now, isPrivate] in
            let names = (try? LinuxDisk().list(directory)) ?? []
            let work = backups.work(on: names, rotation, now: now)
            for name in work.expired { unlink(directory + "/" + name) }
            for name in work.uncompressed { Self.compress(directory + "/" + name, isPrivate: isPrivate) }
        }
    }

    /// Compresses a file in parts, each a separate gzip member. The compressed file is renamed when it is complete.
    private static func compress(_ path: String, isPrivate: Bool) {
        let target = LogBackups.compressedName(of: path)
        let unfinished = target + ".tmp"
        unlink(unfinished)
        guard let source = try? LinuxDisk().open(path, .read),
            let output = try? LogFileWriter.openForAppending(unfinished, isPrivate: isPrivate)
        else { return }
        var offset: Int64 = 0
        while true {
            let part: [UInt8]? = try? source.read(at: offset, count: partBytes)
            if part?.isEmpty == true { break }
            guard let part, output.write(Gzip.compress(part)) else {
                unlink(unfinished)
                return
            }
            offset += Int64(part.count)
        }
        if rename(unfinished, target) == 0 { unlink(path) }
    }
}
