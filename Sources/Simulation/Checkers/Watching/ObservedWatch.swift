/// The change of one key by a write. Values are unique in a history, so an event identifies its write.
package struct ObservedChange: Hashable, Sendable, CustomStringConvertible {
    package var key: String
    /// The value that was put; nil for a deletion.
    package var value: String?

    package init(_ key: String, _ value: String?) {
        self.key = key
        self.value = value
    }

    package var description: String { "\(key)=\(value.map { String($0.prefix(20)) } ?? "deleted")" }
}

/// An event as delivered by a watch.
package struct ObservedEvent: Hashable, Sendable, CustomStringConvertible {
    package var revision: Int64
    package var change: ObservedChange
    /// The previous value, if the watch requested it and the server sent it.
    package var previous: String?

    package init(revision: Int64, change: ObservedChange, previous: String? = nil) {
        self.revision = revision
        self.change = change
        self.previous = previous
    }

    package var description: String { "\(change)@\(revision)" }
}

/// A watch response as a client has received it, for one watch.
package struct ObservedResponse: Sendable {
    /// The revision in the response's header.
    package var revision: Int64
    package var isCreated = false
    package var isCanceled = false
    /// The compaction revision, if the watch was cancelled because its history was compacted; 0 otherwise.
    package var compactRevision: Int64 = 0
    /// Whether this is a fragment, so that more events of the same response follow.
    package var isFragment = false
    package var events: [ObservedEvent] = []

    package init(revision: Int64) { self.revision = revision }
}

/// The keys and options of a watch.
package struct ObservedSubject: Sendable {
    package var key: String
    /// The first key after the range; nil for only `key`, "\0" for all keys from `key` on. Keys are ASCII.
    package var end: String?
    package var omitsPuts = false
    package var omitsDeletions = false
    package var hasPrevious = false

    package init(_ key: String, to end: String? = nil) {
        self.key = key
        self.end = end
    }

    func wants(_ change: ObservedChange) -> Bool {
        if change.value == nil ? omitsDeletions : omitsPuts { return false }
        guard let end else { return change.key == key }
        return change.key >= key && (end == "\0" || change.key < end)
    }
}
