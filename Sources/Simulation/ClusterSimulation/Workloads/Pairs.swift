internal import Base
internal import PlatformSim

/// A workload that repeatedly grows a cluster from one voter to two and shrinks it again. Just after a membership
/// change is acknowledged, or a removed member has exited, it often kills a remaining member or cuts its power. A
/// member that then forgot a removal would wait for the removed member for ever.
package final class Pairs: Workload {
    private let replacements: Replacements
    private let world: World

    package var group: ClientGroup { replacements.group }

    package init(_ group: ClientGroup, _ world: World) {
        replacements = Replacements(group, world, voters: 1)
        self.world = world
    }

    package func start() {
        replacements.onChange = { [unowned self] in interrupt() }
        world.onRemoval = { [unowned self] in interrupt() }
        replacements.start()
    }

    private func interrupt() {
        guard !group.isStopped, group.random.chance(2, in: 3) else { return }
        group.wait(.microseconds(group.random.next(below: 1_000))) { [unowned self] in
            let member: Int = group.anyMember()
            if group.random.chance(1, in: 2) { world.kill(member) } else { world.crash(member, .loseUnsynced) }
            group.count("kills after a change")
            group.wait(.milliseconds(group.random.next(below: 500))) { [unowned self] in try world.start(member) }
        }
    }
}
