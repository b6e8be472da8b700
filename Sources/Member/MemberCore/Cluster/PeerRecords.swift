internal import Base
internal import Platform

/// Data about the other members that are not in the log: since when they have been reachable, and their versions.
struct PeerRecords {
    private var activeSince: [MemberID: Instant] = [:]
    /// The server versions of the members that have responded.
    private var versions: [MemberID: String] = [:]
    /// Those whose last probe was answered by a Martlet, which reports the version of etcd's API.
    private var martlets: Set<MemberID> = []
    /// The versions for which a warning has been logged.
    private var warned: [MemberID: String] = [:]
    /// A request for versions is under way.
    var isAskingVersions = false
    /// When versions are requested again.
    var nextVersionRound: Instant

    init(startedAt: Instant) { nextVersionRound = startedAt }

    mutating func setActivity(of id: MemberID, since: Instant?) { activeSince[id] = since }

    /// Since when a peer has been reachable without a failure; nil while it is not.
    func activity(of id: MemberID) -> Instant? { activeSince[id] }

    mutating func take(_ answers: [PeerVersions]) {
        assert(Set(answers.map(\.member)).count == answers.count, "a member has two versions")
        for answer in answers { versions[answer.member] = answer.server }
    }

    /// nil if the member has not responded yet, or did not respond to the last request.
    func version(of id: MemberID) -> String? { versions[id] }

    func isMartlet(_ id: MemberID) -> Bool { martlets.contains(id) }

    mutating func setProgram(of id: MemberID, isMartlet: Bool) {
        if isMartlet { martlets.insert(id) } else { martlets.remove(id) }
    }

    /// Records a warning about a member's version.
    /// - Returns: false if it has been logged already.
    mutating func warn(about version: String, of id: MemberID) -> Bool {
        assert(versions[id] == version, "member \(id) does not run version \(version)")
        if warned[id] == version { return false }
        warned[id] = version
        return true
    }

    mutating func forget(_ id: MemberID) {
        activeSince[id] = nil
        warned[id] = nil
        martlets.remove(id)
        versions[id] = nil
    }
}

/// Measures the intervals between heartbeats: a leader that sends them late is overloaded, or its disk is slow.
struct HeartbeatContention {
    /// The longest time between two heartbeats to one peer.
    let limit: Duration
    private var last: [MemberID: Instant] = [:]

    init(limit: Duration) {
        precondition(limit > .zero, "every heartbeat would be late")
        self.limit = limit
    }

    /// A heartbeat is sent to `peer`.
    /// - Returns: its delay beyond the limit; nil when it is in time.
    mutating func observe(_ peer: MemberID, at now: Instant) -> Duration? {
        assert(last[peer].map { $0 <= now } ?? true, "a heartbeat is sent before the last one")
        defer { last[peer] = now }
        guard let before = last[peer], now - before > limit else { return nil }
        return now - before - limit
    }

    /// Leadership has changed: the next heartbeats are the first.
    mutating func reset() { last.removeAll() }
}
