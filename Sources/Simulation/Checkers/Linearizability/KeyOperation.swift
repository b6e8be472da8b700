/// The value of a key as seen by a read. Each value is written by only one operation, so it identifies that operation.
package struct SeenValue: Sendable, Hashable, CustomStringConvertible {
    package var value: UInt64
    /// The revision of the last change, as reported by the server; nil if the history has no revisions.
    package var modRevision: Int64?

    package init(_ value: UInt64, modRevision: Int64? = nil) {
        self.value = value
        self.modRevision = modRevision
    }

    package var description: String { modRevision.map { "\(value)@\($0)" } ?? "\(value)" }
}

/// One client call for one key, with its result.
package struct KeyOperation: Sendable, Hashable {
    package enum Action: Sendable, Hashable {
        case get
        case put(UInt64)
        case delete
        /// Puts `new` if the key's value is `expected` (nil: if there is no such key), and reads the key otherwise.
        case compareAndSwap(expected: UInt64?, new: UInt64)
    }

    package enum Answer: Sendable, Hashable {
        case read(SeenValue?)
        case put
        /// The response to a delete, with the deleted value; nil if the key did not exist.
        case deleted(SeenValue?)
        case swapped
        case refused(SeenValue?)
    }

    /// The response and the time at which the client received it.
    package struct Completion: Sendable, Hashable {
        /// The time of the response, on the clock of `KeyOperation.call`.
        package var time: Int64
        package var answer: Answer
        /// The revision in the response header: the revision of the write, or the store's newest revision if nothing
        /// was changed.
        package var revision: Int64?

        package init(time: Int64, answer: Answer, revision: Int64? = nil) {
            self.time = time
            self.answer = answer
            self.revision = revision
        }
    }

    package var client: Int
    package var key: Int
    package var action: Action
    /// The time of the call; the whole history uses one clock.
    package var call: Int64
    /// The response; nil if the result is unknown, in which case the operation may take effect at any time after the
    /// call, or never.
    package var completion: Completion?

    package init(client: Int, key: Int, action: Action, call: Int64, completion: Completion? = nil) {
        self.client = client
        self.key = key
        self.action = action
        self.call = call
        self.completion = completion
    }

    /// Whether the operation is known to have changed the key.
    package var changedKey: Bool {
        switch completion?.answer {
        case .put, .swapped, .deleted(.some): true
        case .read, .refused, .deleted(.none), nil: false
        }
    }

    /// The value that the operation writes if it changes the key; nil for reads and deletes.
    package var writtenValue: UInt64? {
        switch action {
        case .put(let value), .compareAndSwap(_, let value): value
        case .get, .delete: nil
        }
    }

    /// The previous value of the key according to the response; nil if the response does not contain it.
    var seen: SeenValue?? {
        switch completion?.answer {
        case .read(let value), .refused(let value), .deleted(let value): .some(value)
        case .put, .swapped, nil: nil
        }
    }

    /// A copy of the operation without its revisions.
    package var withoutRevisions: KeyOperation {
        var copy = self
        copy.completion?.revision = nil
        switch completion?.answer {
        case .read(let seen?): copy.completion?.answer = .read(SeenValue(seen.value))
        case .deleted(let seen?): copy.completion?.answer = .deleted(SeenValue(seen.value))
        case .refused(let seen?): copy.completion?.answer = .refused(SeenValue(seen.value))
        default: break
        }
        return copy
    }
}

extension KeyOperation: CustomStringConvertible {
    package var description: String {
        let what =
            switch action {
            case .get: "get"
            case .put(let value): "put \(value)"
            case .delete: "delete"
            case .compareAndSwap(let expected, let new): "swap \(expected.map(String.init) ?? "nothing") for \(new)"
            }
        guard let completion else { return "client \(client): \(what) key \(key), \(call)…: unknown" }
        func text(_ seen: SeenValue?) -> String { seen?.description ?? "nothing" }
        let answer =
            switch completion.answer {
            case .read(let seen): text(seen)
            case .put, .swapped: "done"
            case .deleted(let seen): "deleted \(text(seen))"
            case .refused(let seen): "refused, \(text(seen)) is there"
            }
        let revision = completion.revision.map { " at revision \($0)" } ?? ""
        return "client \(client): \(what) key \(key), \(call)…\(completion.time): \(answer)\(revision)"
    }
}
