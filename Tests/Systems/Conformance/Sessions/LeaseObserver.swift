import Foundation
import MartletEtcdProto
import NIOCore
import SwiftProtobuf
import Synchronization
import TestSupport

/// Looks at leases through all members while their leader is in trouble, and writes down what holders were promised,
/// and when their keys were there.
final class LeaseObserver: Sendable {
    struct Record: Sendable {
        var seconds: Int64
        /// Until when the last answer to a holder reaches, counted from when he asked.
        var promised: ContinuousClock.Instant
        /// When somebody asked who still found its key.
        var lastSeen: ContinuousClock.Instant?
        /// When an answer came that did not have it any more.
        var gone: ContinuousClock.Instant?
    }

    private struct State {
        var records: [Int64: Record] = [:]
        /// Answers about the time that is left which cannot be.
        var absurd: [String] = []
        var answers = 0
    }

    /// After this time a call is repeated at the next member.
    private static let callTimeout = TimeAmount.milliseconds(300)

    private let servers: [TestServer]
    private let state = Mutex(State())

    init(_ servers: [TestServer]) { self.servers = servers }

    var records: [Int64: Record] { state.withLock { $0.records } }
    var absurd: [String] { state.withLock { $0.absurd } }
    /// How many told how much is left of a lease.
    var answers: Int { state.withLock { $0.answers } }

    static func key(_ lease: Int64) -> Data { Data("lease/\(lease)".utf8) }

    /// Grants a lease and binds a key to it; again if an election or the end of the lease comes between.
    /// - Returns: the number of puts that failed, and may have been applied.
    func grant(_ id: Int64, seconds: Int64, _ client: UnaryClient) async throws -> Int64 {
        let asked = ContinuousClock.now
        var failures: [String] = []
        let isBound = try await becomesTrue {
            let granted = try await client.call(
                .leaseGrant(
                    .with {
                        $0.id = id
                        $0.ttl = seconds
                    }))
            if case .leaseGrant(let response) = granted, response.ttl != seconds {
                throw ClusterUnderTest.Failed(description: "grant: \(granted.text)")
            }
            let put = try await client.call(
                .put(
                    .with {
                        $0.key = Self.key(id)
                        $0.lease = id
                    }))
            if case .put = put { return true }
            failures.append("grant: \(granted.text), put: \(put.text)")
            return false
        }
        guard isBound else { throw ClusterUnderTest.Failed(description: "\(failures.suffix(1))") }
        state.withLock { $0.records[id] = Record(seconds: seconds, promised: asked + .seconds(seconds)) }
        return Int64(failures.count)
    }

    /// Renews leases through one member after the other, whichever answers, until it is cancelled.
    func renew(_ leases: [Int64]) async {
        await forEachClient { client in
            for lease in leases { if try await !self.renew(lease, client) { return false } }
            try await Task.sleep(for: .milliseconds(200))
            return true
        }
    }

    /// - Returns: whether there was an answer in time.
    @discardableResult
    func renew(_ lease: Int64, _ client: UnaryClient, timeout: TimeAmount = callTimeout) async throws -> Bool {
        let asked = ContinuousClock.now
        let answer = await client.exchange(
            "/etcdserverpb.Lease/LeaseKeepAlive",
            try Etcdserverpb_LeaseKeepAliveRequest.with { $0.id = lease }.serializedBytes(), timeout: timeout)
        guard let answer else { return false }
        let seconds = try Etcdserverpb_LeaseKeepAliveResponse(serializedBytes: answer).ttl
        state.withLock { state in
            guard var record = state.records[lease] else { return }
            if seconds > 0 {
                record.promised = max(record.promised, asked + .seconds(seconds))
            } else if record.gone == nil {
                record.gone = .now
            }
            state.records[lease] = record
        }
        return true
    }

    /// Asks what is there and how much is left of it, through one member after the other, until it is cancelled.
    func look() async {
        await forEachClient { client in
            for lease in self.records.keys.sorted() {
                guard try await self.askForTime(lease, client) else { return false }
                let asked = ContinuousClock.now
                let answer = try await client.call(
                    "/etcdserverpb.KV/Range",
                    Etcdserverpb_RangeRequest.with { $0.key = Self.key(lease) }.serializedBytes(),
                    timeout: Self.callTimeout)
                guard case .message(let bytes) = answer else { return false }
                let isThere = try Etcdserverpb_RangeResponse(serializedBytes: bytes).count > 0
                self.state.withLock { state in
                    if isThere {
                        state.records[lease]?.lastSeen = asked
                    } else if state.records[lease]?.gone == nil {
                        state.records[lease]?.gone = .now
                    }
                }
            }
            try await Task.sleep(for: .milliseconds(10))
            return true
        }
    }

    private func askForTime(_ lease: Int64, _ client: UnaryClient) async throws -> Bool {
        let answer = try await client.call(
            "/etcdserverpb.Lease/LeaseTimeToLive",
            Etcdserverpb_LeaseTimeToLiveRequest.with { $0.id = lease }.serializedBytes(), timeout: Self.callTimeout)
        guard case .message(let bytes) = answer else { return false }
        let response = try Etcdserverpb_LeaseTimeToLiveResponse(serializedBytes: bytes)
        state.withLock { state in
            state.answers += 1
            // A new leader adds the time of an election.
            let isPlausible =
                response.grantedTtl == 0
                ? response.ttl == -1
                : response.grantedTtl == state.records[lease]?.seconds
                    && (0...response.grantedTtl + 1).contains(
                        response.ttl)
            if !isPlausible { state.absurd.append("\(response.ttl) s of \(response.grantedTtl) s") }
        }
        return true
    }

    /// Gives `body` a connection to a member, and one to the next when it returns false or throws.
    private func forEachClient(_ body: (UnaryClient) async throws -> Bool) async {
        var number = 0
        while !Task.isCancelled {
            number += 1
            guard let client = try? await UnaryClient.connect(to: servers[number % servers.count]) else { continue }
            while !Task.isCancelled, (try? await body(client)) ?? false {}
            await client.close()
        }
    }
}
