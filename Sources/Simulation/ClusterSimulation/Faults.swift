internal import Base
internal import Checkers
internal import MartletMemberCore
internal import Platform
internal import PlatformSim
internal import Simulation

/// Injects the faults of a plan into a ``World``, and ends each one after its length. Call `schedule` with the plan,
/// and `heal` at the end of the run.
package final class Faults {
    private struct Active {
        var fault: PlannedFault
        var target: Int
        /// The second member that the fault involves: the target's peer on a cut link, or its companion on one side of
        /// a network partition.
        var other: Int
    }

    private let world: World
    /// The faults that are active now, in the order in which they began.
    private var active: [Active] = []
    /// Whether ``heal()`` has been called, after which no fault begins.
    private var isOver = false
    package private(set) var counts: [String: Int] = [:]

    package init(_ world: World) {
        self.world = world
        world.onElection = { [unowned self] leader in
            endShortReign(of: leader)
            muteReign(of: leader)
        }
        world.onInterruption = { [unowned self] i, fault in activate(fault, target: i, other: i) }
    }

    /// Schedules the plan's faults, with their start times measured from now.
    package func schedule(_ plan: [PlannedFault]) {
        for fault in plan {
            world.scheduler.schedule(after: fault.start) { [unowned self] in
                if !isOver { try begin(fault) }
            }
        }
    }

    /// Ends all faults, and starts the members that are down.
    package func heal() throws {
        isOver = true
        world.cancelInterruptions()
        while let next = active.first { try end(next.fault) }
        for i in world.members {
            // An injected disk error may be about to end this process, so kill it now and restart it.
            if world.machines[i].expectsDiskError { world.kill(i) }
            try world.start(i)
        }
        world.log.note("all faults have ended")
    }

    // MARK: Beginning and end

    private func begin(_ fault: PlannedFault) throws {
        var random = SeededGenerator(seed: fault.choice)
        let members = world.members
        // Half of the faults target the leader, where they can do the most harm.
        let leader = random.chance(1, in: 2) ? world.leader : nil
        let target = leader ?? members[random.next(below: members.count)]
        let others = members.filter { $0 != target }
        let other = others.isEmpty ? target : others[random.next(below: others.count)]
        if let operation = fault.kind.interruptedOperation {
            return world.add(
                Interruption(
                    fault: fault, member: target, operation: operation, steps: random.next(below: operation.steps),
                    policy: random.chance(1, in: 2) ? policy(&random) : nil))
        }
        activate(fault, target: target, other: other)
        switch fault.kind {
        case .kill, .bitRot: world.kill(target)
        case .powerLoss: if world.cluster.members[target] != nil { world.crash(target, policy(&random)) }
        case .powerLossAtSync: world.losePower(target, atSync: 1 + random.next(below: 12), policy(&random))
        case .blackout:
            for i in members where world.cluster.members[i] != nil { world.crash(i, policy(&random)) }
        case .restart: try world.stop(target)
        case .pause: world.machines[target].isPaused = true
        case .failedSync: world.failSync(target, of: random.chance(2, in: 3) ? "member/wal" : "member/snap/db")
        case .fullDisk: world.fillDisk(target, at: random.chance(1, in: 2) ? "member/wal" : "member/snap")
        case .clockJump:
            let error = Int64(random.next(below: 7_200_000)) - 3_600_000
            world.cluster.memberClocks[target].setWallError(milliseconds: error)
        case .clockDrift: world.cluster.memberClocks[target].setDrift(perMille: random.next(below: 101) - 50)
        case .isolate, .deaf, .mute, .cutLink, .split, .slowNetwork, .lossyNetwork, .slowDisk, .stalledDisk,
            .unevenDisk, .unevenNetwork, .mutedReign,
            .shortReign, .crashInSnapshot, .crashInRestore, .crashInLogCut, .crashInMembershipChange, .crashInReclaim,
            .crashInStart:
            break
        }
        applyToNetworkAndDisks()
    }

    /// Records that a fault is active from now on, and schedules its end.
    private func activate(_ fault: PlannedFault, target: Int, other: Int) {
        active.append(Active(fault: fault, target: target, other: other))
        counts[fault.kind.rawValue, default: 0] += 1
        let milliseconds = fault.length.inNanoseconds / 1_000_000
        world.log.note("fault \(fault.number): \(fault.kind) of m\(target), \(milliseconds) ms")
        world.log.add(
            .fault(
                fault.kind.rawValue, members: fault.kind == .blackout ? world.members : [target], number: fault.number))
        world.scheduler.schedule(after: fault.length) { [unowned self] in try end(fault) }
    }

    private func end(_ fault: PlannedFault) throws {
        guard let place = active.firstIndex(where: { $0.fault.number == fault.number }) else { return }
        let ended = active.remove(at: place)
        let target = ended.target
        world.log.note("fault \(fault.number) ends")
        world.log.add(.faultEnded(number: fault.number))
        switch fault.kind {
        case .kill, .powerLoss, .restart, .failedSync, .crashInSnapshot, .crashInRestore, .crashInLogCut,
            .crashInMembershipChange, .crashInReclaim, .crashInStart:
            try startUnlessDown(target)
        case .bitRot:
            if !isKeptDown(target) { try world.startWithFlippedBit(target, fault.choice) }
        case .powerLossAtSync:
            world.losePowerNow(target)
            try startUnlessDown(target)
        case .blackout, .shortReign: for i in world.members { try startUnlessDown(i) }
        case .pause:
            if !active.contains(where: { $0.fault.kind == .pause && $0.target == target }) { world.resume(target) }
        case .fullDisk: _ = world.cluster.healDisk(target)
        case .clockJump: world.cluster.memberClocks[target].setWallError(milliseconds: 0)
        case .clockDrift: world.cluster.memberClocks[target].setDrift(perMille: 0)
        case .isolate, .deaf, .mute, .cutLink, .split, .slowNetwork, .lossyNetwork, .slowDisk, .stalledDisk,
            .unevenDisk, .unevenNetwork, .mutedReign:
            break
        }
        applyToNetworkAndDisks()
    }

    /// Makes the newly elected leader `i` lose power within 60 ms. This happens only if a `shortReign` fault is active
    /// both now and at the moment of the power loss.
    private func endShortReign(of i: Int) {
        guard let fault = active.first(where: { $0.fault.kind == .shortReign })?.fault else { return }
        var random = SeededGenerator(seed: fault.choice)
        let process = world.machines[i].process
        world.scheduler.schedule(after: .milliseconds(Int64(random.next(below: 60)))) { [unowned self] in
            let lasts = active.contains { $0.fault.number == fault.number }
            guard lasts, world.machines[i].process == process else { return }
            world.crash(i, policy(&random))
        }
    }

    /// Moves the active `mutedReign` faults to the newly elected leader `i`. Leaders that follow each other in this way
    /// leave entries of several terms that only a minority has, as in figure 3.7 of the Raft thesis.
    private func muteReign(of i: Int) {
        guard active.contains(where: { $0.fault.kind == .mutedReign }) else { return }
        let mute = { [unowned self] in
            for place in active.indices where active[place].fault.kind == .mutedReign { active[place].target = i }
            applyToNetworkAndDisks()
        }
        if world.random.chance(1, in: 2) { return mute() }
        world.scheduler.schedule(after: world.draw(.zero ... .milliseconds(150))) { mute() }
    }

    private func startUnlessDown(_ i: Int) throws { if !isKeptDown(i) { try world.start(i) } }

    /// Whether another fault keeps a member from running.
    private func isKeptDown(_ i: Int) -> Bool {
        active.contains { other in
            switch other.fault.kind {
            case .kill, .powerLoss, .restart, .bitRot: other.target == i
            case .blackout: true
            default: other.fault.kind.interruptedOperation != nil && other.target == i
            }
        }
    }

    private func policy(_ random: inout SeededGenerator) -> CrashPolicy {
        let policies = CrashPolicy.all(seeds: [random.next()])
        return policies[random.next(below: policies.count)]
    }

    // MARK: What lasts

    /// Recomputes the properties of all links and disks from the active faults.
    private func applyToNetworkAndDisks() {
        let count = world.memberCount
        let separated = world.separatedMembers
        defer { for (i, other) in separated { world.reconnect(i, other) } }
        world.resetLinks()
        world.calmSince = active.isEmpty ? world.now : nil
        for sender in 0..<count {
            world.machines[sender].stalled = []
            world.machines[sender].hasLongTail = false
            world.machines[sender].logLatency = World.usualLogLatency
            world.machines[sender].backendLatency = World.usualBackendLatency
        }
        for item in active {
            let i = item.target
            switch item.fault.kind {
            case .isolate:
                for j in 0..<count {
                    cut(i, j)
                    cut(j, i)
                }
            case .deaf: for j in 0..<count { cut(j, i) }
            case .mute, .mutedReign: for j in 0..<count { cut(i, j) }
            case .cutLink:
                cut(i, item.other)
                cut(item.other, i)
            case .split:
                for j in 0..<count where j != i && j != item.other {
                    for inside in [i, item.other] {
                        cut(inside, j)
                        cut(j, inside)
                    }
                }
            case .slowNetwork:
                for j in 0..<count {
                    world.network[from: i, to: j].latency = .milliseconds(20)...(.milliseconds(500))
                    world.network[from: j, to: i].latency = .milliseconds(1)...(.milliseconds(100))
                }
            case .lossyNetwork:
                for sender in 0..<count {
                    for receiver in 0..<count {
                        world.network[from: sender, to: receiver].lost = 100
                        world.network[from: sender, to: receiver].duplicated = 100
                        world.network[from: sender, to: receiver].reordered = 100
                    }
                }
            case .slowDisk:
                world.machines[i].logLatency = .milliseconds(5)...(.milliseconds(150))
                world.machines[i].backendLatency = .milliseconds(50)...(.milliseconds(800))
            case .unevenDisk:
                world.machines[i].logLatency = .milliseconds(5)...(.milliseconds(15))
                world.machines[i].hasLongTail = true
            case .unevenNetwork:
                for (sender, receiver) in (0..<count).flatMap({ [(i, $0), ($0, i)] }) {
                    world.network[from: sender, to: receiver].latency = .milliseconds(5)...(.milliseconds(15))
                    world.network[from: sender, to: receiver].hasLongTail = true
                }
            case .stalledDisk: world.machines[i].stalled = [.log, .backend]
            default: break
            }
        }
    }

    private func cut(_ sender: Int, _ receiver: Int) { world.network[from: sender, to: receiver].isCut = true }
}

// Injects faults into the members' disks.
extension World {
    /// Lets a machine lose power during its `n`-th sync from now.
    func losePower(_ i: Int, atSync n: Int, _ policy: CrashPolicy) {
        guard cluster.members[i] != nil else { return }
        machines[i].expectsDiskError = true
        machines[i].crashPolicy = policy
        cluster.stopDisk(i, afterSyncs: n)
    }

    /// Cuts the power of a machine that was set to lose power during a sync, but has not reached that sync.
    func losePowerNow(_ i: Int) {
        if cluster.members[i] != nil, let policy = machines[i].crashPolicy { crash(i, policy) }
    }

    /// Flips a bit in a member's WAL or backend file, and starts the member. If it refuses to start, its disk is
    /// restored from a copy made before the flip.
    func startWithFlippedBit(_ i: Int, _ choice: UInt64) throws {
        guard cluster.members[i] == nil, !machines[i].isRetired else { return }
        _ = cluster.healDisk(i)
        // The files can be missing if a crash interrupted a new member's first start, or came between the renames that
        // replace a database.
        guard try cluster.disks[i].exists("data/member/wal"), try cluster.disks[i].exists("data/member/snap/db") else {
            return try start(i)
        }
        var random = SeededGenerator(seed: ~choice)
        let (bit, copy) = try cluster.flipBit(i) { random.next(below: $0) }
        do throws(MemberError) {
            try cluster.restart(i)
            log.note("m\(i) starts although bit \(bit) is wrong")
            begin(i)
        } catch {
            guard error.kind == .removed || error.kind == .corruption || error.kind == .dataDirectory else {
                throw Violation("damage is recognised", "member \(i), bit \(bit): \(error)")
            }
            log.note("m\(i) does not start, because bit \(bit) is wrong")
            cluster.replaceDisk(i, by: copy)
            try start(i)
        }
    }

    /// Makes the next sync of a member's file fail, which ends the member's process.
    func failSync(_ i: Int, of path: String) {
        guard cluster.members[i] != nil else { return }
        machines[i].expectsDiskError = true
        cluster.failNextSync(of: path, at: i)
    }

    /// Makes writes to a running member's files fail with ENOSPC, if their paths contain `path`.
    func fillDisk(_ i: Int, at path: String) {
        if cluster.members[i] != nil { cluster.fillDisk(at: path, of: i) }
    }
}
