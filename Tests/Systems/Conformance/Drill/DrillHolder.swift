import Foundation
import MartletEtcdProto
import MartletHTTP2
import NIOCore
import SwiftProtobuf
import Synchronization
import TestSupport

/// A client of one member that keeps a lease by the rules of `KeepAlive` in etcd's Go client, and takes a new lease
/// when it has lost one. A renewal is due a third of the TTL after the last answer, and is repeated every 500 ms until
/// the next. The holder gives up a whole TTL after the last answer, which it checks once a second.
final class DrillHolder: Sendable {
    typealias Instant = ContinuousClock.Instant

    struct Record {
        var member: Int
        var timeToLive: Duration
        /// When renewals were acknowledged.
        var answers: [Instant] = []
        /// How each lost lease was lost.
        var losses: [String] = []
        /// By lease ID, the TTL after its last acknowledged renewal was sent.
        var promises: [Int64: Instant] = [:]
    }

    private struct Lease {
        var id: Int64
        var due: Instant
        var deadline: Instant
    }

    private struct State {
        var record: Record
        var lease: Lease?
        var stream: GRPCClientStream?
        /// When the stream's unanswered renewals were sent, oldest first.
        var sent: [Instant] = []
        var ticks: Int = 0
        var lastError: String = "none"
    }

    /// Go's `retryConnWait`: between two looks for due renewals, and between two streams.
    static let interval: Duration = .milliseconds(500)
    /// Each lease has one key: this prefix and its ID.
    static let keyPrefix: String = "holder/"

    private let timeToLive: Duration
    private let start: Instant = .now
    private let state: Mutex<State>

    init(at member: Int, timeToLive: Duration) {
        self.timeToLive = timeToLive
        state = Mutex(State(record: Record(member: member, timeToLive: timeToLive)))
    }

    var record: Record { state.withLock { $0.record } }

    func forgetLosses() { state.withLock { $0.record.losses = [] } }

    /// Call it every ``interval``.
    func tick() {
        let abandoned = state.withLock { state -> GRPCClientStream? in
            state.ticks += 1
            guard state.ticks % 2 == 0, let lease = state.lease, lease.deadline < .now else { return nil }
            return lose(&state, "its holder gave up")
        }
        abandoned?.cancel()
        renewIfDue()
    }

    /// Takes a lease if it has none, and renews it on one stream.
    /// - Returns: the error that has ended the stream.
    func hold(at client: UnaryClient) async -> String {
        let error: String
        if state.withLock({ $0.lease == nil }), let failure = await takeLease(at: client) {
            error = failure
        } else {
            error = await client.follow("/etcdserverpb.Lease/LeaseKeepAlive", metadata: [("hasleader", "true")]) {
                stream in
                state.withLock { ($0.stream, $0.sent) = (stream, []) }
                // It may have given up between two streams.
                if state.withLock({ $0.lease == nil }) { stream.cancel() }
                renewIfDue()
            } receive: { [self] bytes in
                receive(bytes)
            }
        }
        state.withLock { ($0.stream, $0.lastError) = (nil, error) }
        return error
    }

    /// - Returns: the error of a call that has failed.
    private func takeLease(at client: UnaryClient) async -> String? {
        func call(_ method: String, _ request: some Message) async throws -> [UInt8] {
            switch try await client.call("/etcdserverpb.\(method)", request.serializedBytes(), timeout: .seconds(8)) {
            case .message(let bytes): return bytes
            case .failure(_, let text): throw Drill.Failed(description: text)
            }
        }
        do {
            let grant = Etcdserverpb_LeaseGrantRequest.with { $0.ttl = timeToLive.components.seconds }
            let id = try await Etcdserverpb_LeaseGrantResponse(serializedBytes: call("Lease/LeaseGrant", grant)).id
            let put = Etcdserverpb_PutRequest.with { ($0.key, $0.lease) = (Data("\(Self.keyPrefix)\(id)".utf8), id) }
            _ = try await call("KV/Put", put)
            state.withLock { $0.lease = Lease(id: id, due: .now, deadline: .now + timeToLive) }
            return nil
        } catch {
            return "\(error)"
        }
    }

    private func renewIfDue() {
        let due = state.withLock { state -> (stream: GRPCClientStream, id: Int64)? in
            guard let stream = state.stream, let lease = state.lease, lease.due <= .now else { return nil }
            state.sent.append(.now)
            return (stream, lease.id)
        }
        guard let due else { return }
        let request = Etcdserverpb_LeaseKeepAliveRequest.with { $0.id = due.id }
        if let bytes: [UInt8] = try? request.serializedBytes() { due.stream.send(bytes) }
    }

    private func receive(_ bytes: [UInt8]) {
        guard let response = try? Etcdserverpb_LeaseKeepAliveResponse(serializedBytes: bytes) else { return }
        let abandoned = state.withLock { state -> GRPCClientStream? in
            guard response.id == state.lease?.id, !state.sent.isEmpty else { return nil }
            guard response.ttl > 0 else { return lose(&state, "it had expired") }
            let (now, granted) = (Instant.now, Duration.seconds(response.ttl))
            // If answers overtake each other, the renewal was sent later, and the true promise is longer.
            state.record.promises[response.id] = state.sent.removeFirst() + granted
            state.record.answers.append(now)
            state.lease = Lease(id: response.id, due: now + granted / 3, deadline: now + granted)
            return nil
        }
        abandoned?.cancel()
    }

    /// - Returns: the stream, to be cancelled outside the lock.
    private func lose(_ state: inout State, _ how: String) -> GRPCClientStream? {
        let second = (Instant.now - start).components.seconds
        state.record.losses.append("\(how) in second \(second) (last error: \(state.lastError))")
        state.lease = nil
        return state.stream.take()
    }
}

extension UnaryClient {
    /// Keeps a stream open until it ends or the task is cancelled.
    /// - Parameter receive: called on the connection's event loop.
    /// - Returns: the text of its status.
    func follow(
        _ path: String, metadata: [(name: String, value: String)] = [], opened: (GRPCClientStream) -> Void,
        receive: @escaping @Sendable ([UInt8]) -> Void
    ) async -> String {
        let (ends, end) = AsyncStream.makeStream(of: String.self)
        let stream = open(path, metadata: metadata) { event in
            switch event {
            case .message(let bytes): receive(bytes)
            case .ended(let status): end.yield(status.message)
            }
        }
        defer { stream.cancel() }
        opened(stream)
        for await text in ends { return text }
        return "cancelled"
    }
}
