import Foundation
import HTTPTestSupport
import Logging
import MartletServer
import Synchronization
import TestSupport

/// Every part of a member holds its logger, so a log that outlives the member shows a leak.
final class RecordedLog: Sendable {
    let messages = Mutex<[String]>([])

    var logger: Logger { Logger(label: "test") { _ in Handler(log: self) } }

    private struct Handler: LogHandler {
        let log: RecordedLog
        var logLevel = Logger.Level.info
        var metadata: Logger.Metadata = [:]
        subscript(metadataKey key: String) -> Logger.Metadata.Value? {
            get { metadata[key] }
            set { metadata[key] = newValue }
        }
        func log(event: LogEvent) { log.messages.withLock { $0.append("\(event.message)") } }
    }
}

func withDirectory(_ body: (String) async throws -> Void) async throws {
    let directory = try PackageFiles.temporaryDirectory("embedded")
    defer { try? FileManager.default.removeItem(atPath: directory) }
    try await body(directory)
}

/// Runs the members until `body` returns.
func running(
    _ configurations: [EmbeddedMember.Configuration], log: RecordedLog = RecordedLog(),
    _ body: ([EmbeddedMember.Readiness]) async throws -> Void
) async throws {
    let members = configurations.map { EmbeddedMember($0, logger: log.logger) }
    try await withThrowingTaskGroup { group in
        for member in members { group.addTask { try await member.run() } }
        var ready: [EmbeddedMember.Readiness] = []
        for member in members { ready.append(try await member.ready()) }
        try await body(ready)
        group.cancelAll()
        try await group.waitForAll()
    }
}

func cluster(of names: [String], in directory: String) throws -> [EmbeddedMember.Configuration] {
    let peers = try names.reduce(into: [:]) { $0[$1] = try EmbeddedMember.Address(reserving: "http://127.0.0.1:0") }
    return names.map { name in
        var configuration = EmbeddedMember.Configuration(name: name, dataDirectory: "\(directory)/\(name)")
        configuration.cluster = .founding(peers)
        configuration.heartbeatInterval = .milliseconds(20)
        configuration.electionTimeout = .milliseconds(200)
        return configuration
    }
}

func base64(_ text: String) -> String { Data(text.utf8).base64EncodedString() }

extension EmbeddedMember.Readiness {
    var port: Int { URL(string: clientURLs[0])?.port ?? 0 }

    /// The whole response.
    @discardableResult func post(_ path: String, _ body: String) async throws -> String {
        let socket = try await HTTPSocket(port: port)
        try await socket.post(path, body, "Connection: close\r\n")
        return try await socket.waitForEnd()
    }

    /// The first response with status 200. A busy machine causes elections, during which calls are refused.
    private func accepted(_ path: String, _ body: String) async throws -> String {
        var response = ""
        let isAccepted = try await becomesTrue {
            response = try await post(path, body)
            return response.hasPrefix("HTTP/1.1 200")
        }
        guard isAccepted else { throw Refused(description: response) }
        return response
    }

    func put(_ key: String, _ value: String) async throws {
        _ = try await accepted("/v3/kv/put", #"{"key":"\#(base64(key))","value":"\#(base64(value))"}"#)
    }

    func has(_ key: String, _ value: String) async throws -> Bool {
        try await accepted("/v3/kv/range", #"{"key":"\#(base64(key))"}"#).contains(#""value":"\#(base64(value))""#)
    }
}

struct Refused: Error, CustomStringConvertible { var description: String }
