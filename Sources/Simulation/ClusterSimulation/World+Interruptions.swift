internal import MartletApply
internal import MartletBackend
internal import MartletMemberCore
internal import PlatformSim

/// An operation of a member that changes its disk in several steps, and that a crash can therefore interrupt.
enum DiskOperation {
    case snapshot, restore, logCut, membershipChange, reclaim, start

    /// The most disk changes between the operation's first step and its last, including the changes of other threads.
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
    /// Whether the member's disk has the crash point.
    var isPlaced = false
}

extension World {
    /// Registers a crash for a member's next such operation, unless another crash already waits for that operation of
    /// that member.
    func add(_ interruption: Interruption) {
        if interruptions.contains(where: { $0.operation == interruption.operation && $0.member == interruption.member })
        {
            return
        }
        interruptions.append(interruption)
    }

    /// Adds to a member's disk the crash points of the operations that the member can begin next.
    func placeCrashPoints(at i: Int) {
        let member = cluster.members[i]
        for (place, interruption) in interruptions.enumerated() where !interruption.isPlaced {
            let operation = interruption.operation
            // No fault targets a new member yet, so any pending crash in start-up may hit its first start.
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

    /// Removes the crash points from a member's disk. Its interruptions stay pending for its next process.
    func removeCrashPoints(at i: Int) {
        for place in interruptions.indices where interruptions[place].member == i {
            interruptions[place].isPlaced = false
        }
        cluster.disks[i].clearCrashPoints()
    }

    /// Ends the process of a member whose disk has reached a crash point.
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

    /// Drops all pending interruptions. A member that has already reached a crash point still crashes.
    func cancelInterruptions() {
        for i in members where !endIfInterrupted(i) { removeCrashPoints(at: i) }
        interruptions = []
    }
}
