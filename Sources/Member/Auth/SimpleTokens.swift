internal import Platform

/// The valid simple tokens and their users. A token is `PREFIX.INDEX` with a raft index, see ``Form``.
/// Tokens exist only in memory. A token is valid until it has been unused for its time to live, its user is deleted or
/// gets another password, authentication is disabled, or the member restarts.
///
/// Entries are applied without a clock, so the time of a new token runs from its first use or from the next
/// ``expire(at:timeToLive:)``.
public struct SimpleTokens: Sendable {
    /// Which index a token ends with. An etcd accepts only the form that it issues; this store accepts both.
    public enum Form: Sendable {
        /// The token ends with the index of the entry that created it, as in etcd before 3.5.3.
        case ownIndex
        /// The token ends with the index before that of the entry that created it, as in etcd from 3.5.3 on.
        case previousIndex
    }

    private struct Holder {
        var user: [UInt8]
        /// The alternative spelling of this token, which ends with the index before that of its login's log entry.
        var twin: String
        /// When the token expires, or nil until the token's first use or the next scan for expired tokens sets a time.
        var expires: Instant?
    }

    /// The interval between searches for expired tokens.
    private static let expiryScanInterval: Duration = .seconds(1)

    /// The user and expiry of each valid token, keyed by the token in the form `ownIndex`.
    private var holders: [String: Holder] = [:]
    /// A map from each token in the form `previousIndex` to its key in `holders`.
    private var twins: [String: String] = [:]
    /// The token of the most recent login, ending with the index of that login's log entry. It is kept even when it is
    /// no longer valid.
    private var newest: String?
    private var nextExpiryScan: Instant?

    public var count: Int { holders.count }

    /// Records the token of a login, and returns it in the requested form. O(1).
    mutating func assign(prefix: String, index: UInt64, to user: [UInt8], form: Form) -> String {
        let token = "\(prefix).\(index)"
        let twin = "\(prefix).\(index - 1)"
        holders[token] = Holder(user: user, twin: twin)
        twins[twin] = token
        newest = token
        return form == .ownIndex ? token : twin
    }

    /// Finds the user of a token and extends the token's validity. O(1).
    /// - Returns: nil for an unknown or expired token.
    mutating func use(_ token: String, at now: Instant, timeToLive: Duration) -> [UInt8]? {
        guard let slot = holders.index(forKey: twins[token] ?? token) else { return nil }
        if let expires = holders.values[slot].expires, expires <= now { return nil }
        holders.values[slot].expires = now + timeToLive
        return holders.values[slot].user
    }

    /// Removes expired tokens. O(1), and O(tokens) once a second.
    mutating func expire(at now: Instant, timeToLive: Duration) {
        if let nextExpiryScan, now < nextExpiryScan { return }
        nextExpiryScan = now + Self.expiryScanInterval
        for slot in holders.values.indices where holders.values[slot].expires == nil {
            holders.values[slot].expires = now + timeToLive
        }
        guard holders.values.contains(where: { $0.expires.map { $0 <= now } ?? false }) else { return }
        keep { $0.expires.map { $0 > now } ?? true }
    }

    mutating func removeAll(of user: [UInt8]) { keep { $0.user != user } }

    mutating func removeAll(unless isKept: (_ user: [UInt8]) -> Bool) { keep { isKept($0.user) } }

    mutating func removeAll() { keep { _ in false } }

    private mutating func keep(where isKept: (Holder) -> Bool) {
        holders = holders.filter { isKept($0.value) }
        twins = Dictionary(holders.map { ($0.value.twin, $0.key) }) { first, _ in first }
    }

    /// Returns the index of the entry that must be applied before an unknown token can be judged, or nil if the token
    /// is certainly invalid.
    func awaitedEntry(for token: String, applied: UInt64) -> UInt64? {
        let parts = token.utf8.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        guard parts.count == 2, let index = UInt64(Substring(parts[1])) else { return nil }
        if index > applied { return index }
        return index == applied && token != newest ? applied + 1 : nil
    }
}
