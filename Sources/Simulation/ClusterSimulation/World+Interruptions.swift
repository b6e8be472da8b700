internal import MartletApply
internal import MartletBackend
internal import MartletMemberCore
internal import PlatformSim

/// An operation that changes a disk in several steps.
enum DiskOperation {
    case snapshot, restore, logCut, membershipChange, reclaim, start

    /// The most changes of the disk from its first step to its last, with those of other threads between them.
    var steps: Int {
        switch self {
        case .snapshot, .logCut, .reclaim: 8
        case .membershipChange: 12
        case .restore, .start: 22
        }
    }

    /// The call that begins it; nil if the member's state shows its beginning.
    fileprivate var firstCall: (operation: Fault.Operation, path: String)? {
        switch self {
        case .snapshot: (.write, ".snap")
        case .restore: (.write, "snap/tmp")
        case .logCut: (.truncate, ".wal")
        case .membershipChange, .reclaim, .start: nil
        }
    }
}

/// A crash in the middle of an operation.
struct Interruption {
    var fault: PlannedFault
    var member: Int
    var operation: DiskOperation
    /// How many steps succeed.
    var steps: Int
    /// What survives of unsynced data; nil if the process is killed and its machine keeps running.
    var policy: CrashPolicy?
    /// Whether the member's disk has the crash point.
    var isPlaced = false
}

extension World {
    /// Lets a crash wait for its operation, unless another one waits for the same operation of that member.
    func add(_ interruption: Interruption) {
        if interruptions.contains(where: { $0.operation == interruption.operation && $0.member == interruption.member })
        {
            return
        }
        interruptions.append(interruption)
    }

    /// Gives the disk of a member the crash points that it can reach next.
    func placeCrashPoints(at i: Int) {
        let member = cluster.members[i]
        for (place, interruption) in interruptions.enumerated() where !interruption.isPlaced {
            let operation = interruption.operation
            // A new member has no faults of its own yet, and starts for the first time.
            let isNew = operation == .start && machines[i].process == 0
            guard interruption.member == i || isNew else { continue }
            let isNear =
                switch operation {
                case .start: member == nil
                case .snapshot, .restore, .logCut: member != nil
                case .membershipChange: member?.isLoggingMembershipChange ?? false
                case .reclaim: member.map { $0.waitsForBackend && $0.core.applier.backend.isReclaiming } ?? false
                }
            guard isNear else { continue }
            interruptions[place].member = i
            interruptions[place].isPlaced = true
            cluster.disks[i].add(
                CrashPoint(id: interruption.fault.number, afterChanges: interruption.steps, from: operation.firstCall))
        }
    }

    /// The interruptions of a member wait for its next process.
    func removeCrashPoints(at i: Int) {
        for place in interruptions.indices where interruptions[place].member == i {
            interruptions[place].isPlaced = false
        }
        cluster.disks[i].clearCrashPoints()
    }

    /// Ends the process of a member whose disk has reached a crash point.
    /// - Returns: whether it has.
    func endIfInterrupted(_ i: Int) -> Bool {
        guard !interruptions.isEmpty, let number = cluster.disks[i].reachedCrashPoint,
            let place = interruptions.firstIndex(where: { $0.fault.number == number })
        else { return false }
        let interruption = interruptions.remove(at: place)
        onInterruption?(i, interruption.fault)
        removeCrashPoints(at: i)
        if let policy = interruption.policy { crash(i, policy) } else { kill(i) }
        return true
    }

    /// No further interruption happens.
    func cancelInterruptions() {
        for i in members where !endIfInterrupted(i) { removeCrashPoints(at: i) }
        interruptions = []
    }
}
