internal import Base
internal import Platform

/// What this member knows about its peers from outside the raft log: since when each is reachable, and its version.
struct PeerRecords {
    private var activeSince: [MemberID: Instant] = [:]
    /// The server versions of the members that have responded.
    private var versions: [MemberID: String] = [:]
    /// The server version that each member has last reported, which is kept while the member does not respond.
    private var lastVersions: [MemberID: String] = [:]
    /// Whether each peer runs Martlet, according to its last probe. Its version alone does not tell it from etcd.
    private var runsMartlet: [MemberID: Bool] = [:]
    /// For each peer, the version about which a warning has already been logged.
    private var warned: [MemberID: String] = [:]
    /// Whether a request for the peers' versions is in flight.
    var isAskingVersions = false
    /// The time at which the peers' versions are requested again.
    var nextVersionRound: Instant

    init(startedAt: Instant) { nextVersionRound = startedAt }

    mutating func setActivity(of id: MemberID, since: Instant?) { activeSince[id] = since }

    /// Returns since when a peer has been reachable without a failure, or nil while it is unreachable.
    func activity(of id: MemberID) -> Instant? { activeSince[id] }

    mutating func take(_ answers: [PeerVersions]) {
        assert(Set(answers.map(\.member)).count == answers.count, "a member has two versions")
        for answer in answers {
            versions[answer.member] = answer.server
            if let server = answer.server { lastVersions[answer.member] = server }
        }
    }

    /// Returns a peer's server version, or nil if it has not responded yet or did not respond to the last request.
    func version(of id: MemberID) -> String? { versions[id] }

    /// Returns the server version that a peer has last reported, or nil if it has reported none since this start.
    func lastVersion(of id: MemberID) -> String? { lastVersions[id] }

    /// Whether a probe has shown that some peer runs etcd.
    var hasEtcd: Bool { runsMartlet.values.contains(false) }

    func isMartlet(_ id: MemberID) -> Bool { runsMartlet[id] == true }

    mutating func setProgram(of id: MemberID, isMartlet: Bool) {
        runsMartlet[id] = isMartlet
    }

    /// Records a warning about a member's version, and returns false if that warning has been logged before.
    mutating func warn(about version: String, of id: MemberID) -> Bool {
        assert(versions[id] == version, "member \(id) does not run version \(version)")
        if warned[id] == version { return false }
        warned[id] = version
        return true
    }

    mutating func forget(_ id: MemberID) {
        activeSince[id] = nil
        warned[id] = nil
        runsMartlet[id] = nil
        versions[id] = nil
        lastVersions[id] = nil
    }
}

/// Measures the intervals between heartbeats: a leader that sends them late is overloaded, or its disk is slow.
struct HeartbeatContention {
    /// The longest acceptable time between two heartbeats to one peer.
    let limit: Duration
    private var last: [MemberID: Instant] = [:]

    init(limit: Duration) {
        precondition(limit > .zero, "every heartbeat would be late")
        self.limit = limit
    }

    /// Records a heartbeat to `peer`, and returns by how much it exceeds the limit, or nil if it is on time.
    mutating func observe(_ peer: MemberID, at now: Instant) -> Duration? {
        assert(last[peer].map { $0 <= now } ?? true, "a heartbeat is sent before the last one")
        defer { last[peer] = now }
        guard let before = last[peer], now - before > limit else { return nil }
        return now - before - limit
    }

    /// Forgets the earlier heartbeats, because leadership has changed.
    mutating func reset() { last.removeAll() }
}
