internal import MartletApply
internal import MartletBackend
internal import MartletMemberCore
internal import PlatformSim

/// An operation of a member that changes its disk in several steps, and that a crash can therefore interrupt.
enum DiskOperation {
    case snapshot, restore, logCut, membershipChange, reclaim, start

    /// An upper bound on the number of disk changes during this operation, including those that other threads make.
    var steps: Int {
        switch self {
        case .snapshot, .logCut, .reclaim: 8
        case .membershipChange: 12
        case .restore, .start: 22
        }
    }

    /// The disk call that begins the operation; nil if its beginning is detected from the member's state instead.
    fileprivate var firstCall: (operation: Fault.Operation, path: String)? {
        switch self {
        case .snapshot: (.write, ".snap")
        case .restore: (.write, "snap/tmp")
        case .logCut: (.truncate, ".wal")
        case .membershipChange, .reclaim, .start: nil
        }
    }
}

/// A planned crash of a member in the middle of a `DiskOperation`.
struct Interruption {
    var fault: PlannedFault
    var member: Int
    var operation: DiskOperation
    /// The number of disk changes that succeed before the crash.
    var steps: Int
    /// The policy for which unsynced data survive; nil if only the process is killed and its machine keeps running.
    var policy: CrashPolicy?
    /// Whether the member's simulated disk has already been told where to stop for this crash.
    var isPlaced = false
}

extension World {
    /// Plans a crash during a member's next disk operation of the given kind. Does nothing if a crash is already
    /// planned for the same member and kind.
    func add(_ interruption: Interruption) {
        if interruptions.contains(where: { $0.operation == interruption.operation && $0.member == interruption.member })
        {
            return
        }
        interruptions.append(interruption)
    }

    /// Tells member `i`'s disk where to stop for each planned crash whose operation the member can begin next.
    func placeCrashPoints(at i: Int) {
        let member = cluster.members[i]
        for (place, interruption) in interruptions.enumerated() where !interruption.isPlaced {
            let operation = interruption.operation
            // Faults are never planned for a member before it joins, so let its first start take any pending start-up
            // crash.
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

    /// Makes member `i`'s disk forget where to stop for planned crashes. The crashes stay planned for the member's next
    /// process.
    func removeCrashPoints(at i: Int) {
        for place in interruptions.indices where interruptions[place].member == i {
            interruptions[place].isPlaced = false
        }
        cluster.disks[i].clearCrashPoints()
    }

    /// Ends member `i`'s process if its disk has stopped at a planned crash.
    /// - Returns: whether the process was ended.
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

    /// Cancels all planned crashes. A member whose disk has already stopped at one still crashes.
    func cancelInterruptions() {
        for i in members where !endIfInterrupted(i) { removeCrashPoints(at: i) }
        interruptions = []
    }
}
