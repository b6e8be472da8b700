internal import MartletMemberCore
internal import Platform
internal import Simulation

// What the transport tells a member of its connections with others.
extension World {
    /// The machine of a process that has ended refuses connections; one without power does not answer.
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

    /// A process has started, and its peers connect with it.
    func connectionsBegin(with i: Int) { for peer in members where peer != i { connectionBegins(at: peer, with: i) } }

    /// Gives the links the properties that they have without a fault.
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

    /// A fault that separated two members has ended; another one may still last.
    func reconnect(_ i: Int, _ other: Int) {
        connectionBegins(at: i, with: other)
        connectionBegins(at: other, with: i)
    }

    private func connectionBegins(at peer: Int, with i: Int) {
        report(to: peer, of: i, after: .milliseconds(10)...(.milliseconds(500))) { [unowned self] member, clock in
            if cluster.members[i] != nil { member.receive(.activity(of: cluster.id(i), since: clock.now())) }
        }
    }

    /// Calls `report` with a peer of a member, if that peer runs now and then, and no fault separates the two.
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
