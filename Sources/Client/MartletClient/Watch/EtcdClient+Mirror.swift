/// A local copy of all keys of a range at one revision, as ``EtcdClient/mirror(_:reportsLostContact:)`` yields it.
public struct MirrorState: Sendable, Equatable {
    /// The entries of the range, indexed by key.
    public fileprivate(set) var entries: [ByteString: KeyValue] = [:]
    /// The revision at which the range had these entries; 0 if the range has not been read yet.
    public fileprivate(set) var revision: Int64 = 0
    /// The error with which the mirror lost contact with the cluster, if this state may be stale. Only a mirror with
    /// `reportsLostContact` sets this property.
    public fileprivate(set) var lostContact: ClientError?

    /// Creates a mirror state for use in a program's tests.
    public init(_ entries: [KeyValue] = [], revision: Int64, lostContact: ClientError? = nil) {
        for entry in entries { self.entries[entry.key] = entry }
        self.revision = revision
        self.lostContact = lostContact
    }
}

extension EtcdClient {
    /// Yields all keys of a range, first as they are now and then after each change.
    ///
    /// The mirror reads the keys again if a compaction overtakes it or the cluster is restored. Keeping a state while
    /// the next one is produced costs a copy of its entries.
    /// - Parameter reportsLostContact: whether to yield the state again with ``MirrorState/lostContact`` set when the
    ///   mirror loses contact with the cluster, which it detects within 15 seconds by default. The property is nil
    ///   again once the mirror has reread all keys.
    public func mirror(_ keys: KeyRange, reportsLostContact: Bool = false) -> Responses<MirrorState> {
        Responses(pulling: {
            var mirror = RangeMirror(client: self, keys: keys, reportsLostContact: reportsLostContact)
            return { try await mirror.next() }
        })
    }
}

private struct RangeMirror {
    /// How many keys of the local copy are compared with the cluster's, to detect a restore when an interrupted watch
    /// resumes.
    private static let comparedKeys: Int = 500

    let client: EtcdClient
    let keys: KeyRange
    let reportsLostContact: Bool
    var state: MirrorState = MirrorState(revision: 0)
    var reader: WatchReader?
    /// The revision after which an interrupted watch has resumed. It is nil again once the local copy of the keys has
    /// been compared with the cluster's keys at that revision.
    var unconfirmed: Int64?

    mutating func next() async throws -> MirrorState {
        while true {
            do {
                if try await step() { return state }
            } catch let error as ClientError where error.code == .compacted {
                reader = nil
                unconfirmed = nil
                try await Task.sleep(for: .milliseconds(50))
            } catch let error as ClientError where error.isTransient {
                if lose(error) { return state }
                try await Task.sleep(for: .milliseconds(50))
            }
        }
    }

    /// Reads the range or handles the watch's next notice, and returns whether there is a new state to report.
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
            // If the local copy of the keys was reported as stale, read all keys again. Otherwise the copy would be
            // reported as fresh while the watch is still catching up.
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

    /// Returns whether the local copy of the keys matches the cluster's keys at `revision`. Comparing revisions is not
    /// enough: a restored cluster may have reached the same revision again through different changes.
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
