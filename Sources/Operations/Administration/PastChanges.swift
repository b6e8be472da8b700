package import FoundationEssentials
package import MartletClient
package import MartletEtcdProto
internal import SwiftProtobuf
internal import Synchronization

/// Reads the past events of a key range between two revisions. It uses a watch, the only call that shows deletions, and
/// has to detect the end itself, because a watch never ends.
struct PastChanges {
    /// The watch counts as finished after this many progress responses in a row without an event. One is not enough:
    /// etcd up to 3.5.7 answers a progress request before it sends old events, which it searches for every 100 ms.
    ///
    /// After a slow search, etcd pauses as long as the search took. So the silence must also last as long as the wait
    /// for the last events did.
    private static let quietAnswers: Int = 5
    private static let progressInterval: Duration = .milliseconds(100)

    private struct End: Error {}

    /// The error for a start revision that is compacted. The history now begins at `revision`.
    struct Compacted: Error {
        var revision: Int64
    }

    var keys: (key: Data, end: Data)
    /// The revisions to read. The cluster must already have reached the last one.
    var revisions: ClosedRange<Int64>
    var onlyDeletions: Bool = false

    /// Folds the events, in their order, into a result.
    func reduce<Result: Sendable>(
        into initial: Result, at client: EtcdClient, _ add: @escaping @Sendable (inout Result, Mvccpb_Event) -> Void
    ) async throws -> Result {
        var create: Etcdserverpb_WatchCreateRequest = .with { ($0.key, $0.rangeEnd) = keys }
        create.startRevision = revisions.lowerBound
        if onlyDeletions { create.filters = [.noput] }
        let last: Int64 = revisions.upperBound
        let state: Mutex<(result: Result, quiet: Int)> = Mutex((initial, 0))
        let times: Mutex<(events: ContinuousClock.Instant, rest: Duration)> = Mutex((.now, .zero))
        do {
            try await client.watch(create, progress: { try await Task.sleep(for: Self.progressInterval) }) { response in
                if response.compactRevision != 0 { throw Compacted(revision: response.compactRevision) }
                let hasRested: Bool = times.withLock { times in
                    if !response.events.isEmpty { times = (.now, .now - times.events) }
                    return .now - times.events >= times.rest
                }
                let hasEnded: Bool = state.withLock { state in
                    for event in response.events where event.kv.modRevision <= last { add(&state.result, event) }
                    state.quiet = response.events.isEmpty && response.header.revision >= last ? state.quiet + 1 : 0
                    // A response has whole revisions, so an event of the last revision means that all events have
                    // arrived.
                    return response.events.last?.kv.modRevision ?? 0 >= last
                        || state.quiet >= Self.quietAnswers && hasRested
                }
                if hasEnded { throw End() }
            }
        } catch is End {
            return state.withLock { $0.result }
        }
    }
}

extension EtcdClient {
    /// Reads a key range linearizably. Revision 0 means the newest revision.
    package func range(
        _ keys: (key: Data, end: Data), at revision: Int64 = 0,
        _ adjust: (inout Etcdserverpb_RangeRequest) -> Void = { _ in }
    ) async throws -> Etcdserverpb_RangeResponse {
        var request: Etcdserverpb_RangeRequest = .with { ($0.key, $0.rangeEnd) = keys }
        request.revision = revision
        adjust(&request)
        return try await call("KV/Range", request, as: .retryable)
    }
}
