internal import GRPCCore
internal import Logging
package import MartletEtcdProto
internal import SwiftProtobuf
internal import Synchronization

/// A change of a key.
public enum WatchEvent: Sendable, Hashable {
    /// The key was created or changed.
    case put(KeyValue)
    /// The key was deleted, or its lease has ended.
    case delete(ByteString, revision: Int64)
}

/// The keys of a range at one revision.
public struct MirrorState: Sendable {
    /// By key.
    public fileprivate(set) var entries: [ByteString: KeyValue] = [:]
    /// The revision at which the range was so.
    public fileprivate(set) var revision: Int64 = 0
}

extension EtcdClient {
    /// The changes of keys, each revision whole in one element, in order.
    ///
    /// The watch goes on at another member after any failure, for as long as it takes, and neither loses nor repeats a
    /// change. The server holds back what is not asked for. The iteration throws ``ClientError/Code/compacted`` if
    /// changes that it needs are no longer in the history.
    /// - Parameter revision: the first to report; nil for all changes after this call has returned.
    public func watch(_ keys: KeyRange, from revision: Int64? = nil) async throws -> Responses<[WatchEvent]> {
        var create: Etcdserverpb_WatchCreateRequest = Etcdserverpb_WatchCreateRequest()
        (create.key, create.rangeEnd) = keys.bounds(in: namespace)
        // They keep a quiet watch ahead of compactions.
        create.progressNotify = true
        if let revision {
            create.startRevision = max(revision, 1)
        } else {
            create.startRevision = try await page(keys, limit: 0).revision + 1
        }
        return Responses(producing: { [create] yield in
            try await watch(create) { response in
                var rest: ArraySlice<Mvccpb_Event> = response.events[...]
                while let revision = rest.first?.kv.modRevision {
                    let events: ArraySlice<Mvccpb_Event> = rest.prefix { $0.kv.modRevision == revision }
                    rest = rest.dropFirst(events.count)
                    try await yield(
                        events.map { event in
                            let entry: KeyValue = KeyValue(event.kv, in: namespace)
                            return event.type == .delete ? .delete(entry.key, revision: revision) : .put(entry)
                        })
                }
            }
        })
    }

    /// The keys of a range, at first and after each change. After a compaction that the iteration has missed, it reads
    /// them again. A state that is kept beyond the next one is copied.
    public func mirror(_ keys: KeyRange) -> Responses<MirrorState> {
        Responses(pulling: {
            var state: MirrorState = MirrorState()
            var changes: Responses<[WatchEvent]>.AsyncIterator?
            return {
                while true {
                    do {
                        if let events = try await changes?.next() {
                            state.apply(events)
                        } else {
                            state = try await read(keys)
                            changes = try await watch(keys, from: state.revision + 1).makeAsyncIterator()
                        }
                        return state
                    } catch let error as ClientError where error.code == .compacted || error.isPassing {
                        changes = nil
                        try await Task.sleep(for: .milliseconds(50))
                    }
                }
            }
        })
    }

    private func read(_ keys: KeyRange) async throws -> MirrorState {
        var state: MirrorState = MirrorState()
        state.revision = try await page(keys, limit: 0).revision
        for try await entry in list(keys, at: state.revision) { state.entries[entry.key] = entry }
        return state
    }

    /// Runs one watch, on one stream after the other, until it is cancelled by its task or by the server.
    /// - Parameters:
    ///   - progress: called again and again on each stream; when it returns, the member is asked for its revision.
    ///   - receive: also gets the response that cancels it, and none that only confirms it.
    package func watch(
        _ create: Etcdserverpb_WatchCreateRequest,
        progress: @escaping @Sendable () async throws -> Void = { try await Task.sleep(for: .seconds(1 << 30)) },
        receive: @escaping @Sendable (Etcdserverpb_WatchResponse) async throws -> Void
    ) async throws -> Never {
        let position: WatchPosition = WatchPosition(create.startRevision)
        var refusedAt: ContinuousClock.Instant?
        while true {
            do {
                try await connections.attempting(.repeatable, within: timeout, at: pinned) { attempt in
                    let request: Etcdserverpb_WatchRequest = .with {
                        $0.createRequest = create
                        $0.createRequest.startRevision = position.next
                    }
                    try await attempt.stream("Watch/Watch", isTimed: false) { write in
                        try await write(request)
                        while true {
                            try await progress()
                            try await write(Etcdserverpb_WatchRequest.with { $0.progressRequest = .init() })
                        }
                    } receive: { (response: Etcdserverpb_WatchResponse) in
                        try await position.take(response, receive)
                    }
                    throw RPCError(code: .unavailable, message: "the member has ended the watch")
                }
            } catch let error as ClientError where error.isPassing {
                connections.logger.debug("resuming a watch", metadata: ["error": "\(error)"])
            } catch let error as ClientError
                where error.code == .permissionDenied && refusedAt.map({ .now - $0 > timeout }) ?? true
            {
                // etcd 3.5 says so of a stale token, too. Another call renews it.
                defer { refusedAt = .now }
                let check: Etcdserverpb_RangeRequest = .with { ($0.key, $0.countOnly) = (create.key, true) }
                let _: Etcdserverpb_RangeResponse? = try? await call("KV/Range", check, as: .repeatable)
            }
        }
    }
}

/// The next revision that a watch needs.
private final class WatchPosition: Sendable {
    private let revision: Atomic<Int64>

    init(_ revision: Int64) { self.revision = Atomic(revision) }

    /// 0 until a watch of the future has been created.
    var next: Int64 { revision.load(ordering: .relaxed) }

    func take(
        _ response: Etcdserverpb_WatchResponse, _ receive: (Etcdserverpb_WatchResponse) async throws -> Void
    ) async throws {
        if response.compactRevision != 0 {
            try await receive(response)
            throw ClientError(.compacted, "etcdserver: mvcc: required revision has been compacted")
        }
        if response.canceled { throw RPCError(code: .failedPrecondition, message: response.cancelReason) }
        var (response, reached): (Etcdserverpb_WatchResponse, Int64?) = (response, nil)
        if response.created {
            if next == 0 { revision.store(response.header.revision + 1, ordering: .relaxed) }
            return
        } else if response.events.isEmpty {
            // etcd up to 3.5.7 answers a request for progress, which names no watch, ahead of its events.
            if response.watchID != -1 { reached = response.header.revision }
        } else {
            // An old member that is behind may begin before the revision that it was asked for.
            response.events.removeAll { $0.kv.modRevision < next }
            reached = response.events.last?.kv.modRevision
            if reached == nil { return }
        }
        try await receive(response)
        if let reached, reached >= next { revision.store(reached + 1, ordering: .relaxed) }
    }
}

extension MirrorState {
    fileprivate mutating func apply(_ events: [WatchEvent]) {
        for event in events {
            switch event {
            case .put(let entry): (entries[entry.key], revision) = (entry, entry.modRevision)
            case .delete(let key, let deleted): (entries[key], revision) = (nil, deleted)
            }
        }
    }
}
