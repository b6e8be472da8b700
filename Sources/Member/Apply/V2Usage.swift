package import Base
internal import MartletEtcdProto
package import RaftCore

/// What members of etcd 3.4 and 3.5 have left of the v2 API in this member's last snapshot and in the log behind it.
package struct V2Usage: Sendable {
    /// The last entry that is only a request of the v2 API; zero for none.
    package private(set) var lastEntry: LogIndex = .zero
    /// Whether clients have stored v2 keys or users. The tree `/0` has only the membership.
    package private(set) var hasKeys: Bool
    /// Whether there are some that this member has not served beside before. It then stops while its files are whole.
    package var hasNewKeys: Bool = false

    /// - Parameters:
    ///   - hasKeys: whether the snapshot has v2 keys.
    ///   - applied: the applied entries behind the snapshot.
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
