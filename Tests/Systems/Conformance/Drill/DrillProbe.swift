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

        struct Call {
            var start: ContinuousClock.Instant
            var took: Duration
            var outcome: Outcome
            var isPut: Bool = true
            /// Of a put that the watches must show.
            var revision: Int64 = 0
        }

        var calls: [Call] = []
        var samples: [(time: ContinuousClock.Instant, isReady: Bool, bytes: Int)] = []
        /// The newest revision that the watch has had; nil once it has ended.
        var watched: Int64? = 0
        var lastError = ""
    }

    enum Load {
        case normal, heavy
        /// For a compared row: half the calls and nothing else. They may take longer than a server's own limit of 7 s,
        /// and their values fill two thirds of a leader's slow link.
        case light
    }

    /// For an election or a transfer of leadership.
    static let grace = Duration.seconds(5)
    static let heavyBytes = 350_000
    /// Between two puts of a row with few.
    static let fewPutsSeconds: Int = 3

    private let server: TestServer
    private let load: Load
    private let hasFewPuts: Bool
    private let loop: (any EventLoop)?
    private let value: Data
    private let state = Mutex(Record())

    /// - Parameter loop: from where the calls come; nil for the clients' host.
    init(_ server: TestServer, load: Load, hasFewPuts: Bool = false, on loop: (any EventLoop)? = nil) {
        (self.server, self.load, self.hasFewPuts, self.loop) = (server, load, hasFewPuts, loop)
        value = Data(repeating: 1, count: load == .heavy ? Self.heavyBytes : load == .light ? 2_000 : 500)
    }

    var record: Record { state.withLock { $0 } }

    /// etcd 3.5.1 has only `/health`.
    static func isReady(_ server: TestServer) async throws -> Bool {
        let ready = try await status(of: "/readyz", at: server)
        guard ready == 404, server.program.name != "martlet" else { return ready == 200 }
        return try await status(of: "/health", at: server) == 200
    }

    /// - Returns: the HTTP status; 0 without a response in 2 s.
    static func status(of path: String, at server: TestServer) async throws -> Int {
        let command =
            server.options.wrapper + [
                "curl", "-s", "-o", "/dev/null", "-w", "%{http_code}", "--noproxy", "*", "-m", "2",
            ]
        return Int(try await Subprocess.run(command[0], command.dropFirst() + [Drill.metricsURL + path]).text) ?? 0
    }

    /// Until it is cancelled, and its calls have ended.
    func run() async throws {
        var clients = [try await UnaryClient.connect(to: server.options, on: loop)]
        if load != .light { try watch(with: clients[0]) }
        let key = Data("probe/\(server.options.name)".utf8)
        let put: [UInt8] = try Etcdserverpb_PutRequest.with { ($0.key, $0.value) = (Data("large/".utf8) + key, value) }
            .serializedBytes()
        let mark: [UInt8] = try Etcdserverpb_PutRequest.with { $0.key = key }.serializedBytes()
        let get: [UInt8] = try Etcdserverpb_RangeRequest.with { $0.key = key }.serializedBytes()
        await withDiscardingTaskGroup { group in
            let start = ContinuousClock.now
            for round in stride(from: 0, to: Int.max, by: load == .light ? 2 : 1) {
                guard (try? await Task.sleep(until: start + .milliseconds(100) * round)) != nil else { break }
                // The member may have been restarted. The old connection stays open for its pending calls.
                if load == .light, round % 10 == 0, state.withLock({ $0.calls.last?.outcome == .refused }),
                    let next = try? await UnaryClient.connect(to: server.options, on: loop)
                {
                    clients.append(next)
                }
                let client = clients[clients.count - 1]
                if !hasFewPuts || round % (Self.fewPutsSeconds * 10) == 0 {
                    group.addTask { await self.call("Put", put, client) }
                }
                group.addTask { await self.call("Range", get, client) }
                guard load != .light, round % 10 == 0 else { continue }
                group.addTask { await self.call("Put", mark, client, isWatched: true) }
                group.addTask {
                    let (time, bytes) = (ContinuousClock.now, self.server.anonymousBytes ?? 0)
                    guard let isReady = try? await Self.isReady(self.server) else { return }
                    self.state.withLock { $0.samples.append((time, isReady, bytes)) }
                }
            }
        }
        for client in clients { await client.close() }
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
        let answer = try? await client.call(
            "/etcdserverpb.KV/\(method)", message, timeout: .seconds(load == .light ? 8 : 2))
        var call = Record.Call(start: start, took: .now - start, outcome: .failed, isPut: method == "Put")
        state.withLock { record in
            switch answer {
            case .message(let bytes)?:
                let revision = isWatched ? try? Etcdserverpb_PutResponse(serializedBytes: bytes).header.revision : nil
                (call.outcome, call.revision) = (.served, revision ?? 0)
            case .failure(let code, let text)?:
                if code == .unavailable, call.took < .seconds(1) { call.outcome = .refused }
                record.lastError = "\(method): \(code) \(text)"
            case nil: break
            }
            record.calls.append(call)
        }
    }
}
