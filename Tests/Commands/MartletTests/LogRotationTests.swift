import Base
import Foundation
import Logging
import MartletGzip
import MartletServerCore
import TestSupport
import Testing
import martlet

/// `--enable-log-rotation`: etcd's settings, the names of old files, and which of these go.
@Suite(.needsOwnProcess) struct LogRotationTests {
    @Test func settings() throws {
        #expect(try LogRotation(LogRotation.defaultText) == LogRotation())
        #expect(try LogRotation("{}").fileBytes == 100 << 20)
        let all = try LogRotation(
            #"{"maxsize": 2, "maxage": 3, "maxbackups": 4, "localtime": true, "compress": true, "x": 1}"#)
        #expect(all.fileBytes == 2 << 20 && all.days == 3 && all.files == 4 && all.hasLocalTime && all.compresses)
    }

    @Test(arguments: [
        ("", "improperly formatted log rotation config: "),
        (#"{"maxsize": "large"}"#, "invalid log rotation config: maxsize has the wrong type"),
        (#"{"maxage": -1}"#, "invalid log rotation config: maxage must be between 0 and 2147483647 (set to -1)"),
    ])
    func badSettings(_ text: String, _ words: String) {
        #expect(throws: ValueError(words)) { _ = try LogRotation(text) }
    }

    /// 2026-11-23T22:26:06.123Z.
    private static let moment: Int64 = 1_795_472_766_123

    @Test(arguments: [("etcd.log", "etcd-2026-11-23T22-26-06.123.log"), ("log", "log-2026-11-23T22-26-06.123")])
    func names(_ log: String, _ old: String) {
        let backups = LogBackups(of: log)
        #expect(backups.name(at: Self.moment) == old)
        #expect(backups.moment(of: old) == Self.moment)
        #expect(backups.moment(of: LogBackups.compressedName(of: old)) == Self.moment)
        #expect(backups.moment(of: old.replacing("T22", with: "T9223372036854775807")) == nil)
        for other in [log, "x" + old, old + "x", "etcd-2026-13-23T22-26-06.123.log", "etcd-1-2-3-4-5-6-7.log", ""] {
            #expect(backups.moment(of: other) == nil, "\(other)")
        }
    }

    @Test func oldFilesGo() {
        let backups = LogBackups(of: "a.log")
        let day: Int64 = 86_400_000
        // The newest last.
        let names = (0..<5).reversed().map { backups.name(at: Self.moment - Int64($0) * day) } + ["a.log", "b.txt"]
        func work(_ settings: (inout LogRotation) -> Void) -> (expired: [String], uncompressed: [String]) {
            var rotation = LogRotation()
            settings(&rotation)
            return backups.work(on: names, rotation, now: Self.moment)
        }
        #expect(work { _ in }.expired.isEmpty)
        #expect(work { $0.files = 2 }.expired == [names[2], names[1], names[0]])
        #expect(work { $0.days = 3 }.expired == [names[0]])
        let both = work {
            $0.files = 1
            $0.compresses = true
        }
        #expect(both.expired.count == 4 && both.uncompressed == [names[4]])
    }

    /// Whole lines in every file, none lost, and the old ones compressed.
    @Test func rotates() async throws {
        let directory = try PackageFiles.temporaryDirectory("rotation")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let rotation = try LogRotation(#"{"maxsize": 1, "compress": true}"#)
        let writer = try LogFileWriter(names: [directory + "/a.log"], rotation: rotation)
        let logger = Logger(label: "t") { _ in
            ZapLogHandler(writer: writer, format: .json, threshold: LogThreshold(.info))
        }
        let filler = String(repeating: "x", count: 100_000)
        for index in 0..<25 {
            logger.info("\(index)", metadata: ["filler": "\(filler)"])
            // Names have milliseconds.
            try await Task.sleep(for: .milliseconds(2))
        }
        func files() throws -> [String] { try FileManager.default.contentsOfDirectory(atPath: directory).sorted() }
        let areCompressed = try await becomesTrue {
            let names = try files()
            return names.count { $0.hasSuffix(".log.gz") } >= 2 && names.count <= 3
        }
        try #require(areCompressed)
        // The dash of old files comes before the point of the newest.
        let lines = try files().flatMap { name -> [String] in
            var text = Array(try Data(contentsOf: URL(fileURLWithPath: directory + "/" + name)))
            if name.hasSuffix(".gz") { text = try Gzip.decompress(text, limit: 2 << 20) }
            #expect(text.count <= rotation.fileBytes && text.last == UInt8(ascii: "\n"))
            return String(decoding: text, as: UTF8.self).split(separator: "\n").map(String.init)
        }
        #expect(lines.count == 25)
        for (index, line) in lines.enumerated() { #expect(line.contains(#""msg":"\#(index)""#)) }
    }
}
