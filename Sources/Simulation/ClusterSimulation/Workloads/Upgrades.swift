internal import Base
internal import Checkers
internal import MartletMemberCore
internal import Platform

/// A workload that lets a running cluster get its identity, again and again. It takes all members back to a release
/// without identities, and then upgrades them in a random order, with some steps back. ``World`` checks that no two
/// members ever store different identities.
package final class Upgrades: Workload {
    package let group: ClientGroup
    private let world: World
    private var isFinishing: Bool = false

    package init(_ group: ClientGroup, _ world: World) {
        self.group = group
        self.world = world
    }

    package func start() { group.later { [unowned self] in try act() } }

    /// The run ends only when the cluster has its identity, which needs every member on the current release.
    package var isIdle: Bool { group.pending == 0 && (!isFinishing || hasIdentity) }

    package func readFinalState() {
        isFinishing = true
        group.wait(.zero) { [unowned self] in
            for i in unawareMembers { try change(i, isUnaware: false) }
        }
    }

    private var unawareMembers: [Int] { world.members.filter(world.cluster.identities.unaware.contains) }

    private var hasIdentity: Bool {
        world.members.allSatisfy { world.cluster.members[$0]?.core.clusterIdentity != nil }
    }

    private func act() throws {
        defer { start() }
        if hasIdentity { return try forgetIdentity() }
        let unaware = unawareMembers
        if !unaware.isEmpty, group.random.chance(5, in: 6) {
            return try change(unaware[group.random.next(below: unaware.count)], isUnaware: false)
        }
        guard group.random.chance(1, in: 4) else { return }
        group.count("returns to an older release")
        try change(group.anyMember(), isUnaware: true)
    }

    /// Turns the cluster into one that has never had an identity.
    private func forgetIdentity() throws {
        group.count("identities agreed")
        for i in world.members {
            world.kill(i)
            _ = world.cluster.healDisk(i)
            try world.cluster.removeIdentity(i)
            world.cluster.setUnawareOfIdentities(i, true)
        }
        world.identity = nil
        for i in world.members { try world.start(i) }
    }

    /// Changes a member's release. A member that a fault keeps down gets that release when it restarts.
    private func change(_ i: Int, isUnaware: Bool) throws {
        let wasRunning = world.cluster.members[i] != nil
        world.kill(i)
        world.cluster.setUnawareOfIdentities(i, isUnaware)
        if wasRunning { try world.start(i) }
    }
}
