/// The responses that a client has received for one watch, on all its successive streams: when a stream is lost, the
/// client continues at ``resumeRevision`` on another.
///
/// It detects violations that do not depend on the writes; ``WatchChecker`` compares the events with the writes.
package struct WatchTrace: Sendable {
    /// The state of the watch on its current stream.
    enum Phase: Sendable {
        /// The watch has been requested, but its `created` response has not arrived.
        case opened
        case active
        /// The client or the server has cancelled the watch.
        case over
    }

    package let name: String
    package let subject: ObservedSubject
    /// The watch's start revision. If the client gave none, this is nil until the `created` response arrives.
    private(set) var start: Int64?
    private(set) var phase = Phase.opened
    private(set) var events: [ObservedEvent] = []
    /// The progress notifications: the revision of each, and the number of events received before it.
    private(set) var notices: [(events: Int, revision: Int64)] = []
    /// The events of a fragmented response whose last fragment has not arrived.
    private var fragments: [ObservedEvent] = []
    /// The description of the first violation on this watch; nil if there is none.
    package private(set) var fault: String?

    /// The revision at which a client continues after losing the stream, computed like in etcd's client; nil if any
    /// revision is valid.
    package private(set) var resumeRevision: Int64?

    /// - Parameter start: the watch's start revision; nil to start after the store's current revision.
    package init(_ name: String, _ subject: ObservedSubject, from start: Int64? = nil) {
        self.name = name
        self.subject = subject
        self.start = start
        resumeRevision = start
    }

    /// Whether `created` has been received on the current stream.
    package var isActive: Bool { phase == .active }
    package var isOver: Bool { phase == .over }
    package var eventCount: Int { events.count }
    package var lastEvent: ObservedEvent? { events.last }

    /// Records the loss of the stream and the request for the same watch on another one.
    package mutating func reopen() {
        precondition(phase != .over, "\(name) is over")
        phase = .opened
        fragments = []
    }

    package mutating func receive(_ response: ObservedResponse) {
        guard fault == nil else { return }
        fault = take(response)
    }

    /// Processes one response, and returns the description of a violation, or nil if the response is valid.
    private mutating func take(_ response: ObservedResponse) -> String? {
        switch phase {
        case .opened:
            guard response.isCreated else { return "something comes before `created`: \(response)" }
            phase = response.isCanceled ? .over : .active
            start = start ?? response.revision + 1
            resumeRevision = resumeRevision ?? response.revision + 1
            return nil
        case .over: return "something comes after the end: \(response)"
        case .active:
            if response.isCreated { return "`created` comes twice" }
        }
        if !fragments.isEmpty, response.events.isEmpty { return "half a response, and then \(response)" }
        let next = resumeRevision ?? 0
        if response.isCanceled {
            phase = .over
            return response.compactRevision != 0 && next >= response.compactRevision
                ? "cancelled at \(next) by the compaction at \(response.compactRevision), which it does not need" : nil
        }
        if response.events.isEmpty {
            notices.append((events.count, response.revision))
            resumeRevision = max(next, response.revision + 1)
            return nil
        }
        fragments += response.events
        return response.isFragment ? nil : takeEvents(header: response.revision)
    }

    private mutating func takeEvents(header: Int64) -> String? {
        var new: [ObservedEvent] = []
        swap(&new, &fragments)
        guard let first = new.first, let last = new.last else { return nil }
        if first.revision == events.last?.revision { return "revision \(first.revision) comes in two responses" }
        if let next = resumeRevision, first.revision < next { return "\(first) comes, though \(next) is next" }
        for (event, behind) in zip(new, new.dropFirst()) where behind.revision < event.revision {
            return "\(behind) comes behind \(event)"
        }
        if header < last.revision { return "\(last) comes under revision \(header)" }
        events += new
        resumeRevision = last.revision + 1
        return nil
    }
}
