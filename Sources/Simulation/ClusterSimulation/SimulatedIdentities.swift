internal import Base
internal import MartletMemberCore
internal import MartletMemberRuntime
internal import PlatformSim

/// What the members of a ``SimulatedCluster`` have told each other about the cluster's identity. In a real cluster the
/// peer transport keeps these records.
struct SimulatedIdentities {
    /// The members that run as a release without cluster identities does: they neither send nor receive a status.
    var unaware: Set<Int> = []
    /// The latest status of each running member.
    fileprivate var latest: [Int: IdentityStatus] = [:]
    /// The status that each pair `[sender, receiver]` has last exchanged. It is nil if they have met without one.
    fileprivate var told: [[Int]: IdentityStatus?] = [:]

    mutating func processEnded(_ i: Int) {
        latest[i] = nil
        told = told.filter { !$0.key.contains(i) }
    }

    /// Returns whether two members refuse each other's requests, because they have different identities.
    func conflict(_ i: Int, _ other: Int) -> Bool {
        guard let own = latest[i], let theirs = latest[other] else { return false }
        return own.record.conflicts(with: theirs.record)
    }
}

extension SimulatedCluster {
    /// Sets whether a member that is not running will start as a release without cluster identities.
    package func setUnawareOfIdentities(_ i: Int, _ isUnaware: Bool) {
        precondition(members[i] == nil, "member \(i) changes its release while it runs")
        if isUnaware { identities.unaware.insert(i) } else { identities.unaware.remove(i) }
    }

    /// Removes the identity from the directory of a member that is not running, as if it had never had one.
    package func removeIdentity(_ i: Int) throws {
        precondition(members[i] == nil, "member \(i) uses its disk")
        try IdentityFile(configuration(of: i), on: disks[i]).remove()
    }

    /// Sends a member's new status to the peers that it can reach.
    func announce(_ status: IdentityStatus, from sender: Int) throws {
        guard !identities.unaware.contains(sender) else { return }
        identities.latest[sender] = status
        for receiver in members.indices where receiver != sender && reachable(id(receiver), from: sender) != nil {
            try transmit(.request, from: sender, to: receiver) { [self] in tellIdentity(of: sender, to: receiver) }
        }
    }

    /// Gives a member the status of a peer that it has not met yet, as the headers of a new connection do.
    func introduce(_ sender: Int, to receiver: Int) {
        if identities.told[[sender, receiver]] == nil { tellIdentity(of: sender, to: receiver) }
    }

    /// Gives each member the status of each peer that it can reach, as the periodic probes do.
    func exchangeIdentities() {
        for receiver in members.indices {
            for sender in members.indices where sender != receiver && !areSeparated(sender, receiver) {
                if reachable(id(sender), from: receiver) != nil { tellIdentity(of: sender, to: receiver) }
            }
        }
    }

    /// Gives a member the latest status of a running peer, unless it has that status already.
    func tellIdentity(of sender: Int, to receiver: Int) {
        guard members[sender] != nil, let member = members[receiver], !identities.unaware.contains(receiver) else {
            return
        }
        let status = identities.latest[sender]
        // A process that has just started opens no connection before it has a status.
        guard status != nil || identities.unaware.contains(sender) else { return }
        guard identities.told.updateValue(status, forKey: [sender, receiver]) != .some(status) else { return }
        member.receive(.identity(of: id(sender), status))
    }
}
