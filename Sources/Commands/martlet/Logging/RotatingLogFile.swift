internal import Foundation
internal import Logging
internal import MartletHTTP2

/// A log file that is renamed when it is full. Old files are compressed and deleted on a separate thread.
struct RotatingLogFile: LogOutput {
    /// Bytes of an old file that are in memory during compression.
    private static let partBytes = 1 << 20

    private let path: String
    private let backups: LogBackups
    private let rotation: LogRotation
    private let cleaning = DispatchQueue(label: "log-rotation", qos: .utility)
    private var file: FileHandle
    private var bytes: Int

    /// Appends to an existing file.
    init(_ path: String, _ rotation: LogRotation) throws(ValueError) {
        self.path = path
        self.rotation = rotation
        backups = LogBackups(of: (path as NSString).lastPathComponent)
        file = try LogFileWriter.openForAppending(path)
        bytes = (try? file.seekToEnd()).map { Int($0) } ?? 0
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
        let directory = (path as NSString).deletingLastPathComponent
        return directory.isEmpty ? "." : directory
    }

    /// Milliseconds for the names of old files.
    private var now: Int64 {
        let date = Date()
        let shift = rotation.hasLocalTime ? TimeZone.current.secondsFromGMT(for: date) : 0
        return Int64(date.timeIntervalSince1970 * 1000) + Int64(shift) * 1000
    }

    private func clean() {
        cleaning.async { [directory, backups, rotation, now] in
            let names = (try? FileManager.default.contentsOfDirectory(atPath: directory)) ?? []
            let work = backups.work(on: names, rotation, now: now)
            for name in work.expired { unlink(directory + "/" + name) }
            for name in work.uncompressed { Self.compress(directory + "/" + name) }
        }
    }

    /// Compresses a file in parts, each a separate gzip member. The compressed file is renamed when it is complete.
    private static func compress(_ path: String) {
        let target = LogBackups.compressedName(of: path)
        let unfinished = target + ".tmp"
        guard let source = FileHandle(forReadingAtPath: path),
            FileManager.default.createFile(atPath: unfinished, contents: nil),
            let output = FileHandle(forWritingAtPath: unfinished)
        else { return }
        do {
            while let part = try source.read(upToCount: partBytes), !part.isEmpty {
                try output.write(contentsOf: Data(Gzip.compress(Array(part))))
            }
        } catch {
            unlink(unfinished)
            return
        }
        if rename(unfinished, target) == 0 { unlink(path) }
    }
}
