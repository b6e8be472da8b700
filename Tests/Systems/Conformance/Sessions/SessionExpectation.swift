import Foundation
import MartletEtcdProto
import SwiftProtobuf

/// A known difference between the watches of Martlet and those of etcd 3.5.1 or 3.7.1; the sections are those of the
/// notes on the API's behaviour. Everything that is not listed here has to be equal.
struct WatchDifference: Sendable {
    var name: String
    /// Turns etcd's responses on a stream into those expected from Martlet. It leaves them unchanged where the two
    /// agree.
    var apply: @Sendable (_ record: inout StreamRecord, _ context: WatchContext) -> Void

    static let all: [WatchDifference] = [
        WatchDifference(name: "a negative start revision is refused (3.5 creates the watch)") { record, context in
            // Section 2.1. `SessionClient` cancels the watch in the same step.
            guard let request = context.create, request.startRevision < 0,
                let created = record.controls.first(where: \.created)
            else { return }
            record.controls.removeAll { $0.watchID == created.watchID && !$0.created }
            guard let answer = record.controls.firstIndex(where: \.created) else { return }
            record.controls[answer].watchID = -1
            record.controls[answer].canceled = true
            record.controls[answer].cancelReason = "etcdserver: mvcc: required revision has been compacted"
        },
        WatchDifference(name: "no progress without watches or before a later start revision (3.5 responds)") {
            record, context in
            // Section 2.3.
            guard context.requestsProgress,
                context.hasNoWatches || context.watches.values.contains(where: context.isEarly)
            else { return }
            record.controls = []
        },
        WatchDifference(
            name: "progress although a watch starts at the next revision or was cancelled by a compaction (3.7: none)"
        ) { record, context in
            // Section 2.3. Clients resume a watch at the next revision.
            guard context.requestsProgress, record.controls.isEmpty, !context.hasNoWatches,
                !context.watches.values.contains(where: context.isEarly),
                context.watches.values.contains(where: { $0.isCompacted || $0.request.startRevision > context.revision }
                )
            else { return }
            var response = Etcdserverpb_WatchResponse.with { $0.watchID = -1 }
            (response.header.clusterID, response.header.memberID, response.header.raftTerm) = (1, 1, 1)
            response.header.revision = context.revision
            record.controls = [response]
        },
        WatchDifference(name: "a compaction keeps deletions at its revision (3.5.1 removes them)") {
            record, context in
            // Section 1.8.
            guard let request = context.create, request.startRevision == context.compacted,
                let id = record.controls.first(where: { $0.created && !$0.canceled })?.watchID
            else { return }
            let later = record.events[id, default: []].filter { $0.kv.modRevision != context.compacted }
            record.events[id] = context.compactedEvents.compactMap(request.select) + later
        },
        WatchDifference(name: "watch -1 gets events after a refused request (3.5: no more events)") {
            record, context in
            guard let watch = context.watches[-1], watch.isSilent, !watch.isCompacted else { return }
            record.events[-1] = context.newEvents.compactMap(watch.request.select)
        },
    ]
}

/// The state on which the differences of a stream depend in one step.
struct WatchContext {
    struct Watch {
        var request: Etcdserverpb_WatchCreateRequest
        /// Set on watch −1 after a refused request, because refusals have the same watch ID.
        var isSilent = false
        /// Cancelled by a compaction, and not by the client.
        var isCompacted = false
    }

    /// The watch that the step creates on this stream.
    var create: Etcdserverpb_WatchCreateRequest?
    /// Whether the step requests progress on this stream.
    var requestsProgress = false
    /// The watches at the etcd, with that of the step.
    var watches: [Int64: Watch] = [:]
    /// Whether the stream does not even have a fence.
    var hasNoWatches = false
    /// The store's revision before the step.
    var revision: Int64 = 1
    var compacted: Int64 = 0
    /// The last event of each key at the revision `compacted`, without previous values.
    var compactedEvents: [Mvccpb_Event] = []
    /// All events of the step.
    var newEvents: [Mvccpb_Event] = []

    /// Whether a watch starts later than at the next revision.
    func isEarly(_ watch: Watch) -> Bool { watch.request.startRevision > revision + 1 }
}

/// Follows a session at an etcd and derives the results expected from Martlet.
struct SessionExpectation {
    private var watches: [Int: [Int64: WatchContext.Watch]] = [:]
    private var compacted: Int64 = 0
    /// All events that are not compacted, by revision.
    private var history: [Int64: [Mvccpb_Event]] = [:]

    /// - Parameters:
    ///   - revision: the store's before the step.
    ///   - events: all events of the step.
    mutating func adjust(
        _ streams: [Int: StreamRecord], of step: SessionStep, at revision: Int64, _ events: [Mvccpb_Event]
    ) -> [Int: StreamRecord] {
        for event in events { history[event.kv.modRevision, default: []].append(event) }
        if case .close(let stream) = step { watches[stream] = nil }
        return Dictionary(
            uniqueKeysWithValues: streams.map { number, record in
                var context = WatchContext(
                    revision: revision, compacted: compacted, compactedEvents: lastEvents(at: compacted),
                    newEvents: events)
                switch step {
                case .watch(let request, number):
                    if case .createRequest(let create) = request.requestUnion { context.create = create }
                    if case .progressRequest = request.requestUnion { context.requestsProgress = true }
                case .progressWithoutWatches where number == SessionClient.temporaryStream:
                    (context.requestsProgress, context.hasNoWatches) = (true, true)
                default: break
                }
                follow(record, on: number, context.create)
                context.watches = watches[number] ?? [:]
                var record = record
                for difference in WatchDifference.all { difference.apply(&record, context) }
                return (number, record)
            })
    }

    /// Known difference: `Campaign` fails if the candidate's lease ends while it waits. etcd 3.5.1 and 3.7.1 report
    /// that it is elected, although its key does not exist.
    func adjust(_ answer: SessionAnswer) -> SessionAnswer {
        guard case .service(let elected as V3electionpb_CampaignResponse) = answer,
            let last = history.values.joined().filter({ $0.kv.key == elected.leader.key }).max(by: {
                $0.kv.modRevision < $1.kv.modRevision
            }), last.type == .delete
        else { return answer }
        return .kv(.failure(.unknown, "mutex: session is expired"))
    }

    mutating func compact(_ revision: Int64) {
        compacted = revision
        history = history.filter { $0.key >= revision }
    }

    /// Updates the watches with the responses on a stream.
    private mutating func follow(
        _ record: StreamRecord, on stream: Int, _ create: Etcdserverpb_WatchCreateRequest?
    ) {
        for response in record.controls {
            switch (response.created, response.canceled) {
            case (true, false): watches[stream, default: [:]][response.watchID] = create.map { .init(request: $0) }
            case (true, true): watches[stream]?[-1]?.isSilent = true
            case (false, true) where response.compactRevision != 0:
                watches[stream]?[response.watchID]?.isCompacted = true
            case (false, true): watches[stream]?[response.watchID] = nil
            case (false, false): break
            }
        }
    }

    private func lastEvents(at revision: Int64) -> [Mvccpb_Event] {
        let events = history[revision] ?? []
        return events.indices.filter { index in
            !events[(index + 1)...].contains { $0.kv.key == events[index].kv.key }
        }.map { index in
            var event = events[index]
            event.clearPrevKv()
            return event
        }
    }
}

extension Etcdserverpb_WatchCreateRequest {
    /// The smallest key that it watches.
    var firstKey: Data { key.isEmpty ? Data([0]) : key }

    /// The event as the watch delivers it; nil if it does not.
    func select(_ event: Mvccpb_Event) -> Mvccpb_Event? {
        guard event.kv.modRevision >= startRevision, !filters.contains(event.type == .delete ? .nodelete : .noput)
        else { return nil }
        let isInRange =
            rangeEnd.isEmpty
            ? event.kv.key == firstKey
            : !event.kv.key.lexicographicallyPrecedes(firstKey)
                && (rangeEnd == Data([0]) || event.kv.key.lexicographicallyPrecedes(rangeEnd))
        guard isInRange else { return nil }
        var event = event
        if !prevKv { event.clearPrevKv() }
        return event
    }
}
