package import Base
internal import MartletEtcdProto
package import RaftCore

/// Tracks whether etcd 3.4 or 3.5 members have left v2 API data in this member's last snapshot or in the log after it.
/// Martlet has no v2 store, so it uses this to decide whether it may serve in the cluster.
package struct V2Usage: Sendable {
    /// The index of the last entry that holds a v2 API request, or zero if there is none.
    package private(set) var lastEntry: LogIndex = .zero
    /// Whether clients have stored keys or users through the v2 API. Keys below `/0` do not count, because they hold
    /// only the membership.
    package private(set) var hasKeys: Bool
    /// Whether v2 API keys have arrived while this member runs, or were there at its first start. The member then stops
    /// while its files are still intact, unless it is allowed to drop v2 keys.
    package var hasNewKeys: Bool = false

    /// - Parameters:
    ///   - hasKeys: whether the member's last raft snapshot has keys of the v2 API.
    ///   - applied: the applied entries after that snapshot.
    package init(hasKeys: Bool = false, applied: ArraySlice<Entry> = []) {
        self.hasKeys = hasKeys
        for entry in applied where entry.type == .normal {
            let body = (try? InternalRequest(entry.data))?.body ?? .legacy(entry.data.indices)
            guard case .legacy(let range) = body, let request = try? V2Request(entry.data, at: range) else { continue }
            note(request, at: entry.index)
        }
        hasNewKeys = false
    }

    mutating func note(_ request: V2Request, at index: LogIndex) {
        lastEntry = index
        if ["PUT", "POST"].contains(request.method), !request.path.hasPrefix("/0/"), hasKeys || !request.needsKey {
            hasKeys = true
            hasNewKeys = true
        }
    }
}
