internal import FoundationEssentials
internal import MartletEtcdProto
internal import MartletMemberCore
internal import SwiftProtobuf

/// One call's place in the queue for a lock or an election: a key below the name, bound to a lease. The key with the
/// smallest create revision holds the lock or leads.
///
/// All calls with one lease share one key. A client may give a call up and repeat it at any member, and the steps of
/// the two calls can then be applied in any order. Three rules keep the first from harming the second:
///
/// 1. Every call writes the key when it enters, so the key's mod revision shows which call came last.
/// 2. A call that ends without its turn deletes the key only if no other call can hold it: see `deleteKey(of:)`.
/// 3. A call whose key has been deleted enters again, which fails if the lease has ended.
struct Candidacy: Sendable {
    /// The result of a call that has its turn.
    struct Turn {
        let createRevision: Int64
        /// The header of the response to the entry into the queue.
        let entered: Etcdserverpb_ResponseHeader
        /// The header of the response that showed the key to be the first.
        let confirmed: Etcdserverpb_ResponseHeader
    }

    /// What this call has done to the key.
    private struct Entry {
        let createRevision: Int64
        /// The revision of this call's last write.
        var modRevision: Int64
        let header: Etcdserverpb_ResponseHeader
    }

    /// What the call has found out in its last step.
    private enum Standing {
        /// The key exists, and the queue has not been read.
        case entered
        /// The key has the value of an earlier call, as of this mod revision.
        case hasOtherValue(modRevision: Int64)
        /// The key of the nearest older candidate, which existed at that revision of the store.
        case behind(Data, at: Int64)
        case first(Etcdserverpb_ResponseHeader)
        case deleted
    }

    /// TTL in seconds of a lease that is created for a client without one.
    static let leaseSeconds: Int64 = 60
    private static let expired: UnlistedError = UnlistedError(.aborted, "mutex: session is expired")

    private let member: LocalMember
    /// The name and a slash, which all keys of the queue begin with.
    private let prefix: Data
    /// A candidate's value in an election; nil for a lock.
    private let value: Data?
    let lease: Int64
    let key: Data

    /// - Parameter lease: 0 for a new one, which is not renewed.
    init(_ name: Data, value: Data?, lease: Int64, _ member: LocalMember) async throws {
        self.member = try await member.authenticatedOnce()
        self.value = value
        prefix = name + Data("/".utf8)
        self.lease = lease != 0 ? lease : try await self.member.grantLease(seconds: Self.leaseSeconds)
        // With its sign, as Go prints it: members of both programs have to find the same key.
        key = prefix + Data(String(self.lease, radix: 16).utf8)
    }

    /// The first key behind all that begin with `prefix`, which ends in a slash.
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

    /// The client's error for a step that fails after the call has entered the queue.
    private static func failure(afterEntry error: any Error) -> any Error {
        switch error as? EtcdError {
        case .leaseNotFound?: expired
        // These would tell the client that its whole call has had no effect.
        case .tooManyRequests?, .retryElsewhere?: EtcdError.timeout
        default: error
        }
    }

    /// Creates the key, or writes the one that the lease has already, without changing its value.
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

    /// Reads the key and its predecessor at one revision.
    private func readQueue(_ entry: Entry) async throws -> Standing {
        let response: Etcdserverpb_TxnResponse = try await member.txn(
            .with {
                $0.compare = [.createRevision(of: key, is: entry.createRevision)]
                $0.success = [newestKey(before: entry.createRevision)]
            })
        return response.succeeded ? Self.standing(behind: response.firstKey, response.header) : .deleted
    }

    /// Gives the key this call's value. The compare keeps a write that is delayed from undoing a later call's value.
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

    /// Returns when the key has been deleted, or may have been.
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

    /// Reads the key of the queue that was created last, or last before a revision.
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

    /// Leaves the queue. If the cluster takes no change now, further attempts follow after the call has ended: the key
    /// would block all candidates behind it for as long as its lease is renewed.
    private func withdraw(_ entry: Entry) async {
        @Sendable func attempt() async -> Bool {
            do { try await deleteKey(of: entry) } catch let error as EtcdError where error.mayPassAtThisMember {
                return false
            } catch {
                // The member stops, or no further attempt would fare better.
            }
            return true
        }
        if await !attempt() { member.keepTrying(attempt) }
    }

    /// Deletes the key if this call wrote it last, and if no other call can have been told that it is the first. That
    /// holds if this call has created the key, or while a predecessor exists.
    ///
    /// It acts as root, as the expiry of a lease does, because the call may have ended for its user's lack of rights.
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
            // If the key is unchanged, that predecessor has gone, and there may be another.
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
    /// The first result of the range with which the executed branch begins.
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
