/// Checks the events of watches against the writes: each watch must receive every event of its range exactly once, in
/// order, in complete revisions, from its start revision on, and no progress notification before the events that it
/// covers.
///
/// The checker uses only what the API shows: the clients' writes with their responses, and the events of their watches.
/// A write without a response may have happened, but only once and completely, and all watches must agree on it.
///
/// ```swift
/// var checker = WatchChecker()
/// checker.write([ObservedChange("a", "1")], at: response.revision)
/// trace.receive(response)                      // a WatchTrace for each watch
/// checker.violation(of: traces, through: last) // when all have had the time to hear of revision `last`
/// ```
package struct WatchChecker: Sendable {
    package struct Violation: Error, Sendable, CustomStringConvertible {
        package var watch: String
        package var fault: String
        package var description: String { "\(watch): \(fault)" }
    }

    private var writes: [Int64: [ObservedChange]] = [:]
    /// The writes that got no response, and so may or may not have happened.
    private var unacknowledged: [[ObservedChange]] = []
    /// The first revision that two different writes have both returned, which is a violation.
    private var collision: Int64?
    private var compacted: Int64 = 0

    package init() {}

    /// Records a write with a response.
    /// - Parameters:
    ///   - changes: the changes in order; empty for none.
    ///   - revision: the revision in the response.
    package mutating func write(_ changes: [ObservedChange], at revision: Int64) {
        if changes.isEmpty { return }
        if writes.updateValue(changes, forKey: revision) != nil { collision = collision ?? revision }
    }

    /// Records a write with an unknown result.
    /// - Parameter changes: the write's changes, including every deletion that it may have made.
    package mutating func mayHaveWritten(_ changes: [ObservedChange]) { unacknowledged.append(changes) }

    /// Records a requested compaction: events up to that revision may lack the previous values.
    package mutating func compact(_ revision: Int64) { compacted = max(compacted, revision) }

    /// Returns the first violation found, or nil. O(writes + watches × the writes during a watch).
    /// - Parameter last: the revision up to which open watches must have received all events.
    package func violation(of traces: [WatchTrace], through last: Int64) -> Violation? {
        if let collision { return Violation(watch: "writes", fault: "two have revision \(collision)") }
        for trace in traces { if let fault = trace.fault { return Violation(watch: trace.name, fault: fault) } }
        do throws(Violation) {
            let (history, unseen) = try history(seenBy: traces)
            for trace in traces { try compare(trace, with: history, unseen, through: last) }
            return nil
        } catch {
            return error
        }
    }

    // MARK: Writes

    /// Returns all events in order, with the previous values of their keys. Also returns the changes of unacknowledged
    /// writes that no watch has reported: they may have happened while there was no watch.
    private func history(
        seenBy traces: [WatchTrace]
    ) throws(Violation) -> (events: [ObservedEvent], unseen: Set<ObservedChange>) {
        var all = writes
        let unseen = try addUnacknowledged(seenBy: traces, to: &all)
        var values: [String: String] = [:]
        var history: [ObservedEvent] = []
        history.reserveCapacity(all.count)
        for (revision, changes) in all.sorted(by: { $0.key < $1.key }) {
            let before = values
            for change in changes {
                history.append(ObservedEvent(revision: revision, change: change, previous: before[change.key]))
                values[change.key] = change.value
            }
        }
        return (history, unseen)
    }

    /// Finds the writes that got no response but did happen, and adds them to `all`. A watch event reveals such a write
    /// if no acknowledged write has the event's revision.
    /// - Returns: the changes of the unacknowledged writes that no watch has reported.
    private func addUnacknowledged(
        seenBy traces: [WatchTrace], to all: inout [Int64: [ObservedChange]]
    ) throws(Violation) -> Set<ObservedChange> {
        var seen: [Int64: (changes: Set<ObservedChange>, watch: String)] = [:]
        for trace in traces {
            for event in trace.events where writes[event.revision] == nil {
                seen[event.revision, default: ([], trace.name)].changes.insert(event.change)
            }
        }
        var left = unacknowledged
        // A put's unique value identifies its write, but a deletion can match many writes. So match deletions last,
        // each to the write with the fewest puts.
        func puts(_ changes: some Sequence<ObservedChange>) -> Int { changes.count { $0.value != nil } }
        let ordered = seen.sorted { (-puts($0.value.changes), $0.key) < (-puts($1.value.changes), $1.key) }
        for (revision, (changes, watch)) in ordered {
            let fitting = left.indices.filter { changes.isSubset(of: left[$0]) }
            guard let write = fitting.min(by: { (puts(left[$0]), left[$0].count) < (puts(left[$1]), left[$1].count) })
            else {
                let what = changes.map(\.description).sorted()
                throw Violation(watch: watch, fault: "nobody wrote \(what) at \(revision)")
            }
            // Keep only those of the write's deletions that a watch reported: deleting a missing key makes no event.
            all[revision] = left.remove(at: write).filter { $0.value != nil || changes.contains($0) }
        }
        return Set(left.joined())
    }

    // MARK: Events

    private func compare(
        _ trace: WatchTrace, with history: [ObservedEvent], _ unseen: Set<ObservedChange>, through last: Int64
    ) throws(Violation) {
        guard let start = trace.start else { return }
        func violation(_ fault: String) -> Violation { Violation(watch: trace.name, fault: fault) }
        var seen = trace.events[...]
        var notices = trace.notices[...]
        for event in history[Self.place(of: start, in: history)...] where trace.subject.wants(event.change) {
            while let notice = notices.first, notice.events <= trace.events.count - seen.count {
                if event.revision <= notice.revision {
                    throw violation("progress \(notice.revision) comes ahead of \(event)")
                }
                notices.removeFirst()
            }
            guard let next = seen.popFirst() else {
                // A closed watch may lack events after its last revision.
                let isMissing = trace.isOver ? event.revision == trace.events.last?.revision : event.revision <= last
                if isMissing { throw violation("\(event) does not come") }
                return
            }
            guard next.revision == event.revision, next.change == event.change else {
                throw violation("\(event) should come, \(next) does")
            }
            let mayLackPrevious = !trace.subject.hasPrevious || event.revision <= compacted
            if next.previous != event.previous, next.previous != nil || !mayLackPrevious,
                !unseen.contains(ObservedChange(event.change.key, next.previous))
            {
                throw violation("\(event) comes with \(next.previous ?? "nothing") for \(event.previous ?? "nothing")")
            }
        }
        if let surplus = seen.first { throw violation("\(surplus) comes, and was not written") }
    }

    /// The position of the first event at or after a revision.
    private static func place(of revision: Int64, in history: [ObservedEvent]) -> Int {
        var low = 0
        var high = history.count
        while low < high {
            let middle = (low + high) / 2
            if history[middle].revision < revision { low = middle + 1 } else { high = middle }
        }
        return low
    }
}
