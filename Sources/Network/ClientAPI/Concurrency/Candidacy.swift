internal import FoundationEssentials
internal import MartletEtcdProto
internal import MartletMemberCore
internal import SwiftProtobuf

/// One call's place in the queue for a lock or an election. The place is a key under the lock's or election's name,
/// attached to a lease. The key with the smallest create revision holds the lock or leads.
///
/// All calls with the same lease share one key. A client may abandon a call and retry it at any member, and the steps
/// of the two calls can then be applied in any order. Three rules keep the first call from harming the second:
///
/// 1. Every call writes the key when it enters, so the key's mod revision shows which call came last.
/// 2. A call that ends without its turn deletes the key only if no other call can hold it: see `deleteKey(of:)`.
/// 3. A call whose key has been deleted enters again, which fails if the lease has ended.
struct Candidacy: Sendable {
    /// The result of a call that has acquired the lock or won the election.
    struct Turn {
        let createRevision: Int64
        /// The header of the response to the transaction that put the caller's key into the queue for the lock or
        /// election.
        let entered: Etcdserverpb_ResponseHeader
        /// The header of the response that showed the caller's key to be first in line for the lock or election.
        let confirmed: Etcdserverpb_ResponseHeader
    }

    /// The revisions of the key that holds a call's place in the queue for a lock or election.
    private struct Entry {
        let createRevision: Int64
        /// The revision at which this `Lock` or `Campaign` call last wrote its key.
        var modRevision: Int64
        let header: Etcdserverpb_ResponseHeader
    }

    /// What a `Lock` or `Campaign` call last learned about its place in the queue of candidates.
    private enum Standing {
        /// The call has written its key, and has yet to read which candidate is ahead of it.
        case entered
        /// The candidate's key, at the given mod revision, still has the value from an earlier `Campaign` call.
        case hasOtherValue(modRevision: Int64)
        /// The call waits for the deletion of the given key, which belongs to the candidate just ahead of it. That key
        /// still existed at the given revision.
        case behind(Data, at: Int64)
        case first(Etcdserverpb_ResponseHeader)
        case deleted
    }

    /// The TTL in seconds of the lease that is granted for a client that passes none.
    static let leaseSeconds: Int64 = 60
    private static let expired: UnlistedError = UnlistedError(.aborted, "mutex: session is expired")

    private let member: LocalMember
    /// The lock's or election's name followed by a slash. All keys of the queue begin with this prefix.
    private let prefix: Data
    /// The candidate's value in an election, or nil for a lock.
    private let value: Data?
    let lease: Int64
    let key: Data

    /// - Parameter lease: the client's lease, or 0 to grant a new lease, which is not renewed.
    init(_ name: Data, value: Data?, lease: Int64, _ member: LocalMember) async throws {
        self.member = try await member.authenticatedOnce()
        self.value = value
        prefix = name + Data("/".utf8)
        self.lease = lease != 0 ? lease : try await self.member.grantLease(seconds: Self.leaseSeconds)
        // The lease ID is formatted with its sign, as Go does, so that etcd and Martlet members use the same key.
        key = prefix + Data(String(self.lease, radix: 16).utf8)
    }

    /// Returns the range end that covers all keys with `prefix`, which must end in a slash.
    static func end(of prefix: Data) -> Data { prefix.dropLast() + Data([UInt8(ascii: "/") + 1]) }

    // MARK: Waiting

    /// Enters the queue, and waits until no older key is left. After an error or a cancellation it leaves the queue.
    func awaitTurn() async throws -> Turn {
        var (entry, standing): (Entry, Standing) = try await enter()
        do {
            while true {
                try Task.checkCancellation()
                switch standing {
                case .entered:
                    standing = try await readQueue(entry)
                    // The user may have lost the right to write while the call waited. It could then neither renew its
                    // lease nor give its turn up.
                    if case .first = standing { try await member.requireWriteAccess(to: key) }
                case .hasOtherValue(let modRevision):
                    standing = try await proclaim(&entry, ifModifiedAt: modRevision)
                case .behind(let predecessor, let revision):
                    try await awaitDeletion(of: predecessor, from: revision)
                    standing = .entered
                case .deleted:
                    (entry, standing) = try await enter()
                case .first(let header):
                    return Turn(createRevision: entry.createRevision, entered: entry.header, confirmed: header)
                }
            }
        } catch {
            await withdraw(entry)
            throw Self.failure(afterEntry: error)
        }
    }

    /// Returns the error to report for a step that failed after the call entered the queue.
    private static func failure(afterEntry error: any Error) -> any Error {
        switch error as? EtcdError {
        case .leaseNotFound?: expired
        // These errors would wrongly tell the client that its whole call had no effect.
        case .tooManyRequests?, .retryElsewhere?: EtcdError.timeout
        default: error
        }
    }

    /// Joins the queue for the lock or election by creating this candidate's key. If an earlier call with the same
    /// lease has created the key, it is rewritten with its value unchanged.
    private func enter() async throws -> (Entry, Standing) {
        var rewrite: Etcdserverpb_RequestOp = .put(key, Data(), lease: lease)
        rewrite.requestPut.ignoreValue = true
        let response: Etcdserverpb_TxnResponse = try await member.txn(
            .with {
                $0.compare = [.createRevision(of: key, is: 0)]
                $0.success = [newestKey(), .put(key, value ?? Data(), lease: lease)]
                $0.failure = [.get(key), rewrite]
            })
        let revision: Int64 = response.header.revision
        if !response.succeeded, let own = response.firstKey {
            let entry: Entry = Entry(createRevision: own.createRevision, modRevision: revision, header: response.header)
            return (entry, hasWantedValue(own) ? .entered : .hasOtherValue(modRevision: revision))
        }
        let entry: Entry = Entry(createRevision: revision, modRevision: revision, header: response.header)
        return (entry, Self.standing(behind: response.firstKey, response.header))
    }

    /// Checks that this candidate's key still exists, and finds the candidate just ahead of it, in one transaction.
    private func readQueue(_ entry: Entry) async throws -> Standing {
        let response: Etcdserverpb_TxnResponse = try await member.txn(
            .with {
                $0.compare = [.createRevision(of: key, is: entry.createRevision)]
                $0.success = [newestKey(before: entry.createRevision)]
            })
        return response.succeeded ? Self.standing(behind: response.firstKey, response.header) : .deleted
    }

    /// Writes this `Campaign` call's value to the candidate's key, unless the key has changed since `modRevision`. That
    /// condition keeps a delayed write from overwriting the value of a later call.
    private func proclaim(_ entry: inout Entry, ifModifiedAt modRevision: Int64) async throws -> Standing {
        let response: Etcdserverpb_TxnResponse = try await member.txn(
            .with {
                $0.compare = [.modRevision(of: key, is: modRevision)]
                $0.success = [.put(key, value ?? Data(), lease: lease)]
                $0.failure = [.get(key)]
            })
        if response.succeeded {
            entry.modRevision = response.header.revision
            return .entered
        }
        guard let own = response.firstKey, own.createRevision == entry.createRevision else { return .deleted }
        return hasWantedValue(own) ? .entered : .hasOtherValue(modRevision: own.modRevision)
    }

    /// Waits until `key` is deleted. It also returns if the watch ends, so the caller must read the queue again.
    private func awaitDeletion(of key: Data, from revision: Int64) async throws {
        for try await response in member.watch(key, to: Data(), from: revision)
        where response.events.contains(where: { $0.type == .delete }) {
            return
        }
    }

    private func hasWantedValue(_ own: Mvccpb_KeyValue) -> Bool { value == nil || own.value == value }

    private static func standing(
        behind predecessor: Mvccpb_KeyValue?, _ header: Etcdserverpb_ResponseHeader
    ) -> Standing {
        predecessor.map { .behind($0.key, at: header.revision) } ?? .first(header)
    }

    /// Returns an operation that reads the queue's newest key, or the newest key created before `revision`.
    private func newestKey(before revision: Int64? = nil) -> Etcdserverpb_RequestOp {
        .with {
            $0.requestRange = .with {
                $0.key = prefix
                $0.rangeEnd = Self.end(of: prefix)
                $0.maxCreateRevision = revision.map { $0 - 1 } ?? 0
                $0.sortOrder = .descend
                $0.sortTarget = .create
                $0.keysOnly = true
                $0.limit = 1
            }
        }
    }

    // MARK: Leaving

    /// Leaves the queue for the lock or election by deleting this candidate's key. If the cluster cannot accept writes
    /// now, the deletion is retried in the background after the call has ended. A key left behind would block all later
    /// candidates for as long as its lease is renewed.
    private func withdraw(_ entry: Entry) async {
        @Sendable func attempt() async -> Bool {
            do { try await deleteKey(of: entry) } catch let error as EtcdError where error.mayPassAtThisMember {
                return false
            } catch {
                // Give up: the member is stopping, or a retry would fail in the same way.
            }
            return true
        }
        if await !attempt() { member.retryInBackground(attempt) }
    }

    /// Deletes this candidate's key, which all calls with the same lease share, unless another call may rely on it.
    /// This call must have written the key last. Also, no other call may have won the lock or election with the key.
    /// That is certain if this call created the key, or while an older candidate exists.
    ///
    /// The deletion runs as root, like the expiry of a lease, because the call may have ended when its user lost a
    /// permission.
    private func deleteKey(of entry: Entry) async throws {
        let root: LocalMember = member.asRoot
        while true {
            var conditions: [Etcdserverpb_Compare] = [.modRevision(of: key, is: entry.modRevision)]
            if entry.modRevision != entry.createRevision {
                let queue = try await root.range(newestKey(before: entry.createRevision).requestRange)
                guard let predecessor = queue.kvs.first else { return }
                conditions.append(.createRevision(of: predecessor.key, is: predecessor.createRevision))
            }
            let response: Etcdserverpb_TxnResponse = try await root.txn(
                .with {
                    $0.compare = conditions
                    $0.success = [.delete(key)]
                    $0.failure = [.get(key)]
                })
            // If this candidate's key is unchanged, the transaction failed because the candidate ahead of it is gone.
            // Loop to look for another older candidate.
            if response.succeeded || response.firstKey?.modRevision != entry.modRevision { return }
        }
    }
}

extension EtcdError {
    /// Whether the same request may succeed at this member later.
    fileprivate var mayPassAtThisMember: Bool {
        if self == .stopped { return false }
        return code == .unavailable
            || [.canceled, .deadlineExceeded, .tooManyRequests, .oldAuthRevision].contains(self)
    }
}

extension Etcdserverpb_TxnResponse {
    /// The first key in the result of the transaction's first operation, if that operation is a range.
    fileprivate var firstKey: Mvccpb_KeyValue? { responses.first?.responseRange.kvs.first }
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

    static func modRevision(of key: Data, is revision: Int64) -> Etcdserverpb_Compare {
        .with {
            $0.key = key
            $0.target = .mod
            $0.result = .equal
            $0.modRevision = revision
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
