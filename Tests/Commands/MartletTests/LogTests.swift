import Base
import Foundation
import Logging
import MartletPlatformLinux
import MartletServerCore
import TestSupport
import Testing
import martlet

/// The shape of log lines, to the byte.
@Suite(.needsOwnProcess) struct LogTests {
    /// 2026-11-23T22:26:06.123456Z.
    private static let moment: Int64 = 1_795_472_766_123_456

    private func line(
        _ format: ZapLogHandler.Format, _ level: Logger.Level, _ message: String, _ fields: Logger.Metadata = [:]
    ) -> String {
        let handler = ZapLogHandler(
            writer: LogFileWriter(outputs: []), format: format, threshold: LogThreshold(.debug), now: { Self.moment })
        return String(
            decoding: handler.line(level: level, message: message, fields: fields, file: "Member/Loop.swift", line: 7),
            as: UTF8.self)
    }

    @Test func json() {
        let fields: Logger.Metadata = [
            "name": "n\"1", "count": .stringConvertible(5), "on": .stringConvertible(true),
            "urls": ["http://a:1", "http://b:2"], "took": .stringConvertible(1.5), "nested": ["b": "2", "a": "1"],
        ]
        #expect(
            line(.json, .info, "ready to serve client requests", fields)
                == #"{"level":"info","ts":"2026-11-23T22:26:06.123456Z","caller":"Member/Loop.swift:7","#
                + #""msg":"ready to serve client requests","count":5,"name":"n\"1","nested":{"a":"1","b":"2"},"#
                + #""on":true,"took":1.5,"urls":["http://a:1","http://b:2"]}"# + "\n")
    }

    @Test func console() {
        #expect(
            line(.console, .warning, "slow", ["took": "1s"])
                == "2026-11-23T22:26:06.123456Z\twarn\tMember/Loop.swift:7\tslow\t{\"took\":\"1s\"}\n")
        #expect(line(.console, .error, "x") == "2026-11-23T22:26:06.123456Z\terror\tMember/Loop.swift:7\tx\n")
    }

    @Test(arguments: [
        (Logger.Level.trace, "debug"), (.debug, "debug"), (.info, "info"), (.notice, "info"), (.warning, "warn"),
        (.error, "error"), (.critical, "fatal"),
    ])
    func levels(_ level: Logger.Level, _ name: String) {
        #expect(line(.json, level, "x").hasPrefix(#"{"level":"\#(name)","#))
    }

    @Test func escapesWhatJSONCannotHold() throws {
        let text = line(.json, .info, "a\n\t\u{1}\u{1f}\\\"é", ["k\n": "v\r"])
        let object = try JSONSerialization.jsonObject(with: Data(text.utf8)) as? [String: String]
        #expect(object?["msg"] == "a\n\t\u{1}\u{1f}\\\"é")
        #expect(object?["k\n"] == "v\r")
        #expect(text.filter { $0 == "\n" }.count == 1)
    }

    @Test func writesToFilesLineByLine() throws {
        let path = FileManager.default.temporaryDirectory.appendingPathComponent("martlet-\(UUID()).log").path
        defer { try? FileManager.default.removeItem(atPath: path) }
        let writer = try LogFileWriter(names: [path])
        var logger = Logger(label: "t") { _ in
            ZapLogHandler(writer: writer, format: .json, threshold: LogThreshold(.info), now: { Self.moment })
        }
        logger[metadataKey: "member"] = "1"
        logger.debug("not this")
        logger.info("one")
        logger.error("two", metadata: ["member": "2"])
        let lines = try String(contentsOfFile: path, encoding: .utf8).split(separator: "\n")
        #expect(lines.count == 2)
        #expect(lines[0].hasSuffix(#""msg":"one","member":"1"}"#))
        #expect(lines[1].hasSuffix(#""msg":"two","member":"2"}"#))
        #expect(lines[0].contains(#""caller":"MartletTests/LogTests.swift:"#))
        #expect(throws: ValueError.self) { _ = try LogFileWriter(names: ["/nonexistent/x.log"]) }
    }

    /// `SIGUSR1` changes the level of all loggers but those with a level of their own.
    @Test func levelsChangeWhileRunning() {
        let threshold = LogThreshold(.warning)
        var handler = ZapLogHandler(writer: LogFileWriter(outputs: []), format: .json, threshold: threshold)
        let copy = handler
        #expect(threshold.toggleDebugging() == .debug)
        #expect(handler.logLevel == .debug && copy.logLevel == .debug)
        handler.logLevel = .error
        #expect(threshold.toggleDebugging() == .warning)
        #expect(handler.logLevel == .error && copy.logLevel == .warning)
    }

    /// One datagram for each line, in the journal's native protocol.
    @Test func writesToTheJournal() async throws {
        let directory = try PackageFiles.temporaryDirectory("journal")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let journal = try DatagramReceiver(at: directory + "/socket")
        let writer = try LogFileWriter(names: ["systemd/journal"], journal: directory + "/socket")
        let logger = Logger(label: "t") { _ in
            ZapLogHandler(writer: writer, format: .json, threshold: LogThreshold(.info), now: { Self.moment })
        }
        logger.warning("low space")
        let datagram = try await journal.next()
        let text = try #require(datagram)
        let start = "PRIORITY=4\nSYSLOG_IDENTIFIER=martlet\nMESSAGE\n"
        let message = text.dropFirst(start.count + 8)
        #expect(text.hasPrefix(start))
        #expect(
            Array(text.utf8.dropFirst(start.utf8.count).prefix(8)) == [UInt8(message.utf8.count - 1)]
                + Array(repeating: 0, count: 7))
        #expect(message.hasPrefix(#"{"level":"warn","#) && message.hasSuffix(#""msg":"low space"}"# + "\n"))
        #expect(throws: ValueError.self) { _ = try LogFileWriter(names: ["systemd/journal"], journal: "/nonexistent") }
    }
}
