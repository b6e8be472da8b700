import Foundation
import MartletEtcdProto
import MartletHTTP2
import SwiftProtobuf
import Synchronization
import TestSupport

/// A client that puts a key again and again and watches it, and notes how long it waited at most: what another client's
/// misbehaviour costs.
final class WatchBystander: Sendable {
    fileprivate struct State {
        var slowestPut = Duration.zero
        var slowestEvent = Duration.zero
        var puts = 0
        var isWatching = false
        /// Runs since the put was sent whose event has not come.
        var sent: MemberStopwatch?
        var failure: String?
    }

    private static let key = Data("bystander".utf8)

    private let server: TestServer
    private let client: UnaryClient
    private let state = Mutex(State())

    init(_ server: TestServer) async throws {
        self.server = server
        client = try await UnaryClient.connect(to: server)
    }

    /// The longest time that a put took, and that an event came later than its put was sent.
    var slowest: (put: Duration, event: Duration) { state.withLock { ($0.slowestPut, $0.slowestEvent) } }
    var puts: Int { state.withLock { $0.puts } }
    var failure: String? { state.withLock { $0.failure } }

    /// Runs until it is cancelled.
    func run() async throws {
        let stream = client.open("/etcdserverpb.Watch/Watch") { event in self.state.withLock { $0.receive(event) } }
        stream.send(try Etcdserverpb_WatchRequest.with { $0.createRequest.key = Self.key }.serializedBytes())
        while !Task.isCancelled, state.withLock({ !$0.isWatching && $0.failure == nil }) {
            try? await Task.sleep(for: .milliseconds(2))
        }
        while !Task.isCancelled {
            let sent = MemberStopwatch(server)
            state.withLock { $0.sent = sent }
            let answer = try await client.call(.put(.with { $0.key = Self.key }))
            state.withLock { state in
                if case .put = answer { state.puts += 1 } else { state.failure = answer.text }
                state.slowestPut = max(state.slowestPut, sent.elapsed)
            }
            while !Task.isCancelled, state.withLock({ $0.sent != nil && $0.failure == nil }) {
                try? await Task.sleep(for: .milliseconds(2))
            }
        }
        await client.close()
    }
}

extension WatchBystander.State {
    fileprivate mutating func receive(_ event: GRPCClientStream.Event) {
        switch event {
        case .message(let bytes):
            isWatching = true
            guard let response = try? Etcdserverpb_WatchResponse(serializedBytes: bytes), !response.events.isEmpty,
                let begin = sent
            else { return }
            slowestEvent = max(slowestEvent, begin.elapsed)
            sent = nil
        case .ended(let status): if status.code != GRPCStatus.cancelled { failure = "\(status)" }
        }
    }
}
