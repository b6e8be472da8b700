internal import FoundationEssentials
internal import MartletEtcdProto
internal import MartletMemberCore
internal import SwiftProtobuf

/// A client's place in the queue for a lock or an election: a key below the name, bound to a lease. The key with the
/// smallest create revision holds the lock or leads.
struct Candidacy: Sendable {
    /// TTL in seconds of a lease that is created for a client without one.
    static let leaseSeconds: Int64 = 60

    let member: LocalMember
    /// The name and a slash, which all keys of the queue begin with.
    let prefix: Data
    let lease: Int64
    let key: Data

    /// - Parameter lease: 0 for a new one, which is not renewed.
    init(_ name: Data, lease: Int64, _ member: LocalMember) async throws {
        self.member = member
        prefix = name + Data("/".utf8)
        self.lease = lease != 0 ? lease : try await member.grantLease(seconds: Self.leaseSeconds)
        // With its sign, as Go prints it: members of both programs have to find the same key.
        key = prefix + Data(String(self.lease, radix: 16).utf8)
    }

    /// Puts the key, or finds the one that the lease has already.
    /// - Returns: its create revision, its value if it existed before, and the header of the response.
    func enter(
        value: Data
    ) async throws -> (revision: Int64, former: Data?, header: Etcdserverpb_ResponseHeader) {
        let response = try await member.txn(
            .with {
                $0.compare = [.createRevision(of: key, is: 0)]
                $0.success = [.put(key, value, lease: lease)]
                $0.failure = [.get(key)]
            })
        if response.succeeded { return (response.header.revision, nil, response.header) }
        guard let found = response.responses.first?.responseRange.kvs.first else { throw Self.expired }
        return (found.createRevision, found.value, response.header)
    }

    /// Waits until no key with a smaller create revision is left, then makes sure that its own still exists: its lease
    /// may have ended meanwhile.
    /// - Parameter isWaiting: set once another key is found ahead of this one.
    /// - Returns: the header of the response that confirmed it.
    @discardableResult
    func awaitPredecessors(of revision: Int64, isWaiting: inout Bool) async throws -> Etcdserverpb_ResponseHeader {
        while let (predecessor, current) = try await predecessor(of: revision) {
            isWaiting = true
            try await awaitDeletion(of: predecessor, from: current)
        }
        let own = try await member.range(.with { $0.key = key })
        guard own.kvs.first?.createRevision == revision else { throw Self.expired }
        return own.header
    }

    /// The candidate that came last before a revision, and the store's revision.
    private func predecessor(of revision: Int64) async throws -> (key: Data, current: Int64)? {
        let response = try await member.range(
            .with {
                $0.key = prefix
                $0.rangeEnd = Self.end(of: prefix)
                $0.maxCreateRevision = revision - 1
                $0.sortOrder = .descend
                $0.sortTarget = .create
                $0.limit = 1
            })
        return response.kvs.first.map { ($0.key, response.header.revision) }
    }

    /// Returns when the key has been deleted, or may have been.
    private func awaitDeletion(of key: Data, from revision: Int64) async throws {
        for try await response in member.watch(key, Data(), revision)
        where response.events.contains(where: { $0.type == .delete }) {
            return
        }
        try Task.checkCancellation()
    }

    /// The client's error for a step that fails after ``enter(value:)``. A refusal of that step would tell the client
    /// that its whole call has had no effect.
    static func failure(afterEntry error: any Error) -> any Error {
        let refusals: [EtcdError] = [.tooManyRequests, .retryElsewhere]
        return refusals.contains { $0 == error as? EtcdError } ? EtcdError.timeout : error
    }

    /// Leaves the queue.
    func withdraw() async { _ = try? await member.delete(key) }

    /// The first key behind all that begin with `prefix`, which ends in a slash.
    static func end(of prefix: Data) -> Data { prefix.dropLast() + Data([UInt8(ascii: "/") + 1]) }

    private static let expired = UnlistedError(.aborted, "mutex: session is expired")
}

extension Etcdserverpb_Compare {
    static func createRevision(of key: Data, is revision: Int64) -> Etcdserverpb_Compare {
        .with {
            $0.key = key
            $0.target = .create
            $0.result = .equal
            $0.createRevision = revision
        }
    }
}

extension Etcdserverpb_RequestOp {
    static func put(_ key: Data, _ value: Data, lease: Int64) -> Etcdserverpb_RequestOp {
        .with {
            $0.requestPut = .with {
                $0.key = key
                $0.value = value
                $0.lease = lease
            }
        }
    }

    static func get(_ key: Data) -> Etcdserverpb_RequestOp { .with { $0.requestRange = .with { $0.key = key } } }

    static func delete(_ key: Data) -> Etcdserverpb_RequestOp {
        .with { $0.requestDeleteRange = .with { $0.key = key } }
    }
}
