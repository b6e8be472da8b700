internal import MartletMemberCore
internal import Platform
internal import Simulation

// The reports that the peer transport gives a member about its connections to other members.
extension World {
    /// Tells the peers that member `i`'s process has ended. They can notice because its machine refuses connections; a
    /// machine without power does not answer at all.
    func connectionsEnded(with i: Int) {
        let process = machines[i].process
        for peer in members where peer != i {
            report(to: peer, of: i, after: .milliseconds(1)...(.milliseconds(100))) { [unowned self] member, _ in
                guard machines[i].process == process, cluster.members[i] == nil else { return }
                member.receive(.activity(of: cluster.id(i), since: nil))
                member.receive(.ended(cluster.id(i)))
            }
        }
    }

    /// Connects the peers to member `i`, whose process has just started.
    func connectionsBegin(with i: Int) { for peer in members where peer != i { connectionBegins(at: peer, with: i) } }

    /// Resets all network links to their fault-free latency and loss.
    func resetLinks() {
        for (sender, receiver) in machines.indices.flatMap({ i in machines.indices.map { (i, $0) } }) {
            var link = SimulatedNetwork.Link()
            if let (far, latency) = farMember, sender == far || receiver == far {
                link.latency = (link.latency.lowerBound + latency)...(link.latency.upperBound + latency)
            }
            network[from: sender, to: receiver] = link
        }
    }

    /// Pairs of members between which messages are lost in one direction or in both.
    var separatedMembers: [(Int, Int)] {
        (0..<memberCount).flatMap { i in (0..<i).map { (i, $0) } }.filter(areSeparated)
    }

    func areSeparated(_ i: Int, _ other: Int) -> Bool {
        network[from: i, to: other].isCut || network[from: other, to: i].isCut
    }

    /// Reconnects two members after a fault that separated them has ended, unless another fault still separates them.
    func reconnect(_ i: Int, _ other: Int) {
        connectionBegins(at: i, with: other)
        connectionBegins(at: other, with: i)
    }

    private func connectionBegins(at peer: Int, with i: Int) {
        report(to: peer, of: i, after: .milliseconds(10)...(.milliseconds(500))) { [unowned self] member, clock in
            guard cluster.members[i] != nil else { return }
            cluster.tellIdentity(of: i, to: peer)
            member.receive(.activity(of: cluster.id(i), since: clock.now()))
        }
    }

    /// Tells `peer` about its connection to member `i`, by calling `report` after a delay. The call is skipped if the
    /// peer's process has ended since, or if a fault separates the two members.
    private func report(
        to peer: Int, of i: Int, after latency: ClosedRange<Duration>,
        _ report: @escaping (SimulatedMember, any Clock) -> Void
    ) {
        let process = machines[peer].process
        scheduler.schedule(after: draw(latency)) { [unowned self] in
            guard machines[peer].process == process, let member = cluster.members[peer],
                !areSeparated(i, peer)
            else { return }
            report(member, cluster.memberClocks[peer])
            wake(peer)
        }
    }
}
