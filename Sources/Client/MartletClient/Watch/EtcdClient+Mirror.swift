/// The keys of a range at one revision.
public struct MirrorState: Sendable, Equatable {
    /// By key.
    public fileprivate(set) var entries: [ByteString: KeyValue] = [:]
    /// The revision at which the range was so; 0 if it has not been read yet.
    public fileprivate(set) var revision: Int64 = 0
    /// Why the range may have changed since without being reported. Only
    /// ``EtcdClient/mirror(_:reportsLostContact:)`` sets it.
    public fileprivate(set) var lostContact: ClientError?

    /// A value for tests of a program.
    public init(_ entries: [KeyValue] = [], revision: Int64, lostContact: ClientError? = nil) {
        for entry in entries { self.entries[entry.key] = entry }
        self.revision = revision
        self.lostContact = lostContact
    }
}

extension EtcdClient {
    /// The keys of a range, at first and after each change. After a compaction that the iteration has missed, and after
    /// a restore of the cluster, it reads them again. A state that is kept beyond the next one is copied.
    public func mirror(_ keys: KeyRange) -> Responses<MirrorState> { mirror(keys, reportsLostContact: false) }

    /// Like ``mirror(_:)``.
    /// - Parameter reportsLostContact: repeats the state with ``MirrorState/lostContact`` when the mirror loses contact
    ///   with the cluster, at the latest 15 seconds later by default, and without it once it has read all keys again.
    @_disfavoredOverload public func mirror(_ keys: KeyRange, reportsLostContact: Bool) -> Responses<MirrorState> {
        Responses(pulling: {
            var mirror = RangeMirror(client: self, keys: keys, reportsLostContact: reportsLostContact)
            return { try await mirror.next() }
        })
    }
}

private struct RangeMirror {
    /// How many keys are compared with the cluster's when the watch resumes.
    private static let comparedKeys: Int = 500

    let client: EtcdClient
    let keys: KeyRange
    let reportsLostContact: Bool
    var state: MirrorState = MirrorState(revision: 0)
    var reader: WatchReader?
    /// The revision behind which the watch has resumed, until the state has been compared with it.
    var unconfirmed: Int64?

    mutating func next() async throws -> MirrorState {
        while true {
            do {
                if try await step() { return state }
            } catch let error as ClientError where error.code == .compacted {
                reader = nil
                unconfirmed = nil
                try await Task.sleep(for: .milliseconds(50))
            } catch let error as ClientError where error.isPassing {
                if lose(error) { return state }
                try await Task.sleep(for: .milliseconds(50))
            }
        }
    }

    /// - Returns: whether there is a state to report.
    private mutating func step() async throws -> Bool {
        if let revision = unconfirmed {
            let isSame = state.lostContact == nil ? try await agrees(at: revision) : false
            unconfirmed = nil
            if !isSame { reader = nil }
        }
        switch try await reader?.next() {
        case nil: try await read()
        case .changes(let changes): for change in changes { apply(change.event) }
        case .lostContact(let error): return lose(error)
        case .resumed(let revision):
            // A state that has been called stale must not be called fresh before it has all that it missed.
            if state.lostContact == nil { unconfirmed = revision } else { reader = nil }
            return false
        }
        return true
    }

    private mutating func lose(_ error: ClientError) -> Bool {
        guard reportsLostContact, state.lostContact == nil else { return false }
        state.lostContact = error
        return true
    }

    private mutating func read() async throws {
        let point = try await client.point(keys)
        var fresh = MirrorState(revision: point.revision)
        for try await entry in client.list(keys, at: point.revision) { fresh.entries[entry.key] = entry }
        state = fresh
        reader = WatchReader(client.subscribe(keys, from: point.revision + 1, seen: point), in: client.namespace)
    }

    /// A cluster that was restored may have passed the revision again, with other changes, before the watch is back.
    private func agrees(at revision: Int64) async throws -> Bool {
        do {
            let page = try await client.page(keys, limit: Self.comparedKeys, at: revision)
            return page.count == state.entries.count && page.entries.allSatisfy { state.entries[$0.key] == $0 }
        } catch let error as ClientError where error.code == .refused {
            return false
        }
    }

    private mutating func apply(_ event: WatchEvent) {
        switch event {
        case .put(let entry):
            state.entries[entry.key] = entry
            state.revision = entry.modRevision
        case .delete(let key, let revision):
            state.entries[key] = nil
            state.revision = revision
        }
    }
}
