import Foundation
import MartletEtcdProto
import MartletHTTP2
import NIOCore
import SwiftProtobuf
import Synchronization
import TestSupport

/// What a client and a monitor see of one member: ten puts and ten linearizable reads a second, which begin on time
/// whatever is pending, a watch of all members' puts, and its readiness and memory each second.
final class DrillProbe: Sendable {
    struct Record {
        enum Outcome { case served, refused, failed }

        var calls: [(start: ContinuousClock.Instant, took: Duration, outcome: Outcome, revision: Int64)] = []
        var samples: [(time: ContinuousClock.Instant, isReady: Bool, bytes: Int)] = []
        /// The newest revision that the watch has had; nil once it has ended.
        var watched: Int64? = 0
        var lastError = ""
    }

    /// For an election or a transfer of leadership.
    static let grace = Duration.seconds(5)
    static let heavyBytes = 350_000

    private let server: TestServer
    private let value: Data
    private let state = Mutex(Record())

    init(_ server: TestServer, isHeavy: Bool) {
        self.server = server
        value = Data(repeating: 1, count: isHeavy ? Self.heavyBytes : 500)
    }

    var record: Record { state.withLock { $0 } }

    static func isReady(_ server: TestServer) async throws -> Bool {
        let command =
            server.options.wrapper + ["curl", "-sf", "--noproxy", "*", "-m", "2", Drill.metricsURL + "/readyz"]
        return try await Subprocess.run(command[0], Array(command.dropFirst())).status == 0
    }

    /// Until it is cancelled.
    func run() async throws {
        let client = try await UnaryClient.connect(to: server)
        try watch(with: client)
        let key = Data("probe/\(server.options.name)".utf8)
        let put: [UInt8] = try Etcdserverpb_PutRequest.with { ($0.key, $0.value) = (Data("large/".utf8) + key, value) }
            .serializedBytes()
        let mark: [UInt8] = try Etcdserverpb_PutRequest.with { $0.key = key }.serializedBytes()
        let get: [UInt8] = try Etcdserverpb_RangeRequest.with { $0.key = key }.serializedBytes()
        await withDiscardingTaskGroup { group in
            let start = ContinuousClock.now
            for round in 0... {
                guard (try? await Task.sleep(until: start + .milliseconds(100) * round)) != nil else { break }
                group.addTask { await self.call("Put", put, client) }
                group.addTask { await self.call("Range", get, client) }
                guard round % 10 == 0 else { continue }
                group.addTask { await self.call("Put", mark, client, isWatched: true) }
                group.addTask {
                    let (time, bytes) = (ContinuousClock.now, self.server.anonymousBytes ?? 0)
                    guard let isReady = try? await Self.isReady(self.server) else { return }
                    self.state.withLock { $0.samples.append((time, isReady, bytes)) }
                }
            }
        }
        await client.close()
    }

    private func watch(with client: UnaryClient) throws {
        let stream = client.open("/etcdserverpb.Watch/Watch", metadata: [("hasleader", "true")]) { [self] event in
            var response: Etcdserverpb_WatchResponse?
            if case .message(let bytes) = event { response = try? .init(serializedBytes: bytes) }
            state.withLock { record in
                guard let response, !response.canceled else { return record.watched = nil }
                if let last = response.events.last, record.watched != nil { record.watched = last.kv.modRevision }
            }
        }
        let request = Etcdserverpb_WatchRequest.with {
            ($0.createRequest.key, $0.createRequest.rangeEnd) = (Data("probe/".utf8), Data("probe0".utf8))
        }
        stream.send(try request.serializedBytes())
    }

    private func call(_ method: String, _ message: [UInt8], _ client: UnaryClient, isWatched: Bool = false) async {
        let start = ContinuousClock.now
        let answer = try? await client.call("/etcdserverpb.KV/\(method)", message, timeout: .seconds(2))
        let took = ContinuousClock.now - start
        state.withLock { record in
            switch answer {
            case .message(let bytes)?:
                let revision = isWatched ? try? Etcdserverpb_PutResponse(serializedBytes: bytes).header.revision : nil
                record.calls.append((start, took, .served, revision ?? 0))
            case .failure(let code, let text)?:
                record.calls.append((start, took, code == .unavailable && took < .seconds(1) ? .refused : .failed, 0))
                record.lastError = "\(method): \(code) \(text)"
            case nil: record.calls.append((start, took, .failed, 0))
            }
        }
    }
}
