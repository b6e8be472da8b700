import Foundation
import HTTPTestSupport
import MartletServer
import TestSupport
import Testing

/// What members leave of themselves in their host's process.
@Suite(.serialized, .needsOwnProcess) struct LeakTests {
    /// Without those of the shared pools of Swift, which have the program's name or Dispatch's, and of NIO.
    private static func threads() throws -> [Substring] {
        let own = try lines("comm")
        return try FileManager.default.contentsOfDirectory(atPath: "/proc/self/task")
            .flatMap { (try? lines("task/\($0)/comm")) ?? [] }
            .filter { !own.contains($0) && $0 != "DispatchWorker" && !$0.contains("-qos") && !$0.contains("SGLTN") }
    }

    private static func descriptors() throws -> Int {
        try FileManager.default.contentsOfDirectory(atPath: "/proc/self/fd").count
    }

    private static func lines(_ file: String) throws -> [Substring] {
        let data = try FileHandle(forReadingAtPath: "/proc/self/\(file)")?.readToEnd()
        return String(decoding: data ?? Data(), as: UTF8.self).split(separator: "\n")
    }

    /// Handled and ignored signals, and limits.
    private static func settings() throws -> [Substring] {
        try lines("status").filter { $0.hasPrefix("SigCgt") || $0.hasPrefix("SigIgn") } + lines("limits")
    }

    @Test(arguments: [("kv/put", "key"), ("lock/lock", "name"), ("election/campaign", "name")])
    func aCallThatIsOpenAtTheEndKeepsNoMember(path: String, field: String) async throws {
        try await withDirectory { directory in
            var configuration = EmbeddedMember.Configuration(dataDirectory: directory)
            (configuration.electionTimeout, configuration.shutdownTimeout) = (.seconds(50), .zero)
            weak var survivor: RecordedLog?
            var open: HTTPSocket?
            do {
                let log = RecordedLog()
                survivor = log
                try await running([configuration], log: log) { ready in
                    // The second voter never starts, so the call finds no quorum.
                    let absent = "http://127.0.0.1:\(LoopbackPorts.next())"
                    try await ready[0].post("/v3/cluster/member/add", #"{"peerURLs":["\#(absent)"]}"#)
                    open = try await HTTPSocket(port: ready[0].port)
                    try await open?.post("/v3/\(path)", #"{"\#(field)":"YQ==","lease":7}"#)
                    let isPending = try await becomesTrue {
                        let socket = try await HTTPSocket(port: ready[0].port)
                        try await socket.send("GET /metrics HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
                        return try await socket.waitForEnd().contains("\netcd_server_proposals_pending 1\n")
                    }
                    #expect(isPending)
                }
            }
            let response = try await open?.waitForEnd()
            #expect(response?.hasPrefix("HTTP/1.1 200") == false)
            #expect(await becomesTrue { survivor == nil })
        }
    }

    @Test func fiftyStartsAndStopsOfThreeMembers() async throws {
        try await withDirectory { directory in
            let configurations = try cluster(of: ["a", "b", "c"], in: directory)
            // The test's own client, and NIO's setting for SIGPIPE.
            _ = try? await HTTPSocket(port: 1)
            let settings = try Self.settings()
            var first: (threads: Int, descriptors: Int, mappings: Int)?
            for round in 0..<50 {
                weak var survivor: RecordedLog?
                var open: [HTTPSocket] = []
                do {
                    let log = RecordedLog()
                    survivor = log
                    try await running(configurations, log: log) { ready in
                        let member = ready[round % 3]
                        if round > 0 { #expect(try await member.has("round", "\(round - 1)")) }
                        try await member.put("round", "\(round)")
                        // A watch, and an idle connection, outlast the members.
                        open = [try await HTTPSocket(port: member.port), try await HTTPSocket(port: member.port)]
                        try await open[0].post("/v3/watch", #"{"create_request":{"key":"YQ=="}}"#)
                        try await open[0].wait { $0.contains("created") }
                        let threads = try Self.threads()
                        #expect(threads.count >= 3 * 6 && threads.count { $0 == "wal" } == 3, "\(threads)")
                        #expect(try Self.lines("maps").contains { $0.contains(directory) })
                        #expect(try Self.settings() == settings)
                    }
                }
                for socket in open { _ = try await socket.waitForEnd() }
                // The last references, threads and descriptors go just after `run` has returned.
                _ = try await becomesTrue {
                    guard survivor == nil, try !Self.lines("maps").contains(where: { $0.contains(directory) }) else {
                        return false
                    }
                    guard let first else { return true }
                    return try Self.threads().count <= first.threads && Self.descriptors() <= first.descriptors
                }
                try #require(survivor == nil, "round \(round)")
                let mappings = try Self.lines("maps")
                try #require(!mappings.contains { $0.contains(directory) })
                let now = (threads: try Self.threads().count, descriptors: try Self.descriptors(), mappings.count)
                let base = first ?? now
                first = base
                try #require(
                    now.threads <= base.threads && now.descriptors <= base.descriptors,
                    "round \(round): \((try? Self.threads()) ?? [])")
                // The allocator adds arenas up to a limit for each processor.
                #expect(mappings.count <= base.mappings + 16 * ProcessInfo.processInfo.activeProcessorCount + 16)
            }
        }
    }
}
