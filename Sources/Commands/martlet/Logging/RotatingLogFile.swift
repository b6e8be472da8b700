internal import Base
internal import Dispatch
internal import Glibc
internal import Logging
internal import MartletHTTP2
internal import MartletPlatformLinux
internal import Platform

/// A log file that is renamed when it is full. Old files are compressed and deleted on a separate thread.
struct RotatingLogFile: LogOutput {
    /// Bytes of an old file that are in memory during compression.
    private static let partBytes = 1 << 20

    private let path: String
    private let backups: LogBackups
    private let rotation: LogRotation
    private let cleaning = DispatchQueue(label: "log-rotation", qos: .utility)
    private var file: OutputFile
    private var bytes: Int

    /// Appends to an existing file.
    init(_ path: String, _ rotation: LogRotation) throws(ValueError) {
        self.path = path
        self.rotation = rotation
        backups = LogBackups(of: String(path.split(separator: "/").last ?? ""))
        file = try LogFileWriter.openForAppending(path)
        bytes = file.size
        clean()
    }

    mutating func write(_ line: [UInt8], level: Logger.Level) {
        if bytes > 0 && bytes + line.count > rotation.fileBytes { rotate() }
        file.write(line, level: level)
        bytes += line.count
    }

    /// If the full file cannot be renamed, continues to write to it, and retries after the same number of bytes.
    private mutating func rotate() {
        bytes = 0
        let old = directory + "/" + backups.name(at: now)
        guard rename(path, old) == 0, let new = try? LogFileWriter.openForAppending(path) else { return }
        file = new
        clean()
    }

    private var directory: String {
        path.lastIndex(of: "/").map { path[...$0] + "." } ?? "."
    }

    /// Milliseconds for the names of old files.
    private var now: Int64 {
        let milliseconds: Int64 = LinuxClock().unixMilliseconds()
        guard rotation.hasLocalTime else { return milliseconds }
        var seconds: time_t = time_t(milliseconds / 1000)
        var local: tm = tm()
        localtime_r(&seconds, &local)
        return milliseconds + Int64(local.tm_gmtoff) * 1000
    }

    private func clean() {
        cleaning.async { [directory, backups, rotation, now] in
            let names = (try? LinuxDisk().list(directory)) ?? []
            let work = backups.work(on: names, rotation, now: now)
            for name in work.expired { unlink(directory + "/" + name) }
            for name in work.uncompressed { Self.compress(directory + "/" + name) }
        }
    }

    /// Compresses a file in parts, each a separate gzip member. The compressed file is renamed when it is complete.
    private static func compress(_ path: String) {
        let target = LogBackups.compressedName(of: path)
        let unfinished = target + ".tmp"
        unlink(unfinished)
        guard let source = try? LinuxDisk().open(path, .read), let output = try? OutputFile(appendingTo: unfinished)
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
