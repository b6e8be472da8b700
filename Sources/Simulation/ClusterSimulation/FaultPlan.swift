internal import Base
internal import Platform

/// A kind of fault. The names are those of the scenario files; ``about`` explains them.
package enum FaultKind: String, Codable, CodingKeyRepresentable, Sendable, CaseIterable {
    case kill, powerLoss, powerLossAtSync, blackout, shortReign, restart, pause
    case isolate, deaf, mute, cutLink, split, slowNetwork, lossyNetwork
    case slowDisk, stalledDisk, failedSync, fullDisk, bitRot, clockDrift, clockJump
    case crashInSnapshot, crashInRestore, crashInLogCut, crashInMembershipChange, crashInReclaim, crashInStart
    case unevenDisk, unevenNetwork, mutedReign

    /// The disk operation during which this fault ends a process; nil for other kinds of fault.
    var interruptedOperation: DiskOperation? {
        switch self {
        case .crashInSnapshot: .snapshot
        case .crashInRestore: .restore
        case .crashInLogCut: .logCut
        case .crashInMembershipChange: .membershipChange
        case .crashInReclaim: .reclaim
        case .crashInStart: .start
        default: nil
        }
    }

    /// A description of the fault for users, in a sentence or two.
    package var about: String {
        switch self {
        case .kill: "A process is killed, and started again later. What it has written stays in the page cache."
        case .powerLoss: "A machine loses power: of what was not synced, nothing, everything or any part survives."
        case .powerLossAtSync: "A machine loses power during one of its next syncs."
        case .blackout: "All machines lose power."
        case .shortReign: "The next member that becomes the leader loses power within 60 ms."
        case .mutedReign: "No message leaves a member. Each new leader takes its place, at once or within 150 ms."
        case .restart: "A process is stopped in an orderly way, and started again later."
        case .pause: "A process does nothing for a while, as with `SIGSTOP`."
        case .isolate: "No message reaches or leaves a member. Its clients still reach it."
        case .deaf: "Messages leave a member, and none reaches it."
        case .mute: "Messages reach a member, and none leaves it."
        case .cutLink: "Two members do not reach each other; all others reach both."
        case .split: "Two members reach each other, and no other member."
        case .slowNetwork: "Messages take up to half a second."
        case .unevenNetwork: "Most messages take some 10 ms, and one in a hundred takes more than a second."
        case .unevenDisk: "Most syncs take some 10 ms, and one in a hundred takes more than a second."
        case .lossyNetwork: "Messages are lost, duplicated and reordered."
        case .slowDisk: "A disk needs a hundred times longer."
        case .stalledDisk: "A disk finishes nothing."
        case .failedSync: "A sync fails, and the data that it was to write are lost. The process ends."
        case .fullDisk: "A disk has no space left."
        case .bitRot:
            "A bit of the log or the backend flips while the process does not run. The member must not start with it, "
                + "unless it makes no difference; then its disk is repaired."
        case .clockDrift: "A machine's clock runs up to 5 % faster or slower."
        case .clockJump: "A machine's wall clock is set up to an hour forward or back."
        case .crashInSnapshot: "A process is killed, or loses power, between two steps of saving a snapshot."
        case .crashInRestore: "The same while it receives and installs the database of another member."
        case .crashInLogCut: "The same while it ends a segment of the log and begins the next one."
        case .crashInMembershipChange: "The same while it logs and stores a change of the membership."
        case .crashInReclaim: "The same while it moves pages of the backend and shortens the file."
        case .crashInStart: "The same while it starts: it creates, repairs or recovers its data directory."
        }
    }
}

/// One fault that is scheduled for a simulated run. It has its own random seed, ``choice``, so leaving some faults out
/// of a run does not change the others.
package struct PlannedFault: Sendable {
    /// The fault's index among all faults planned for the run, from 0.
    package var number: Int
    package var kind: FaultKind
    /// The time at which the fault begins, measured from the start of the clients.
    package var start: Duration
    package var length: Duration
    package var choice: UInt64
}

/// The faults of a run, drawn from its seed.
package enum FaultPlan {
    /// Draws the faults for a run that lasts `seconds`.
    /// - Parameters:
    ///   - means: the mean time in seconds between two faults of a kind.
    ///   - lengths: the shortest and the longest time that a fault lasts, in seconds.
    package static func make(
        _ means: [FaultKind: Double], lengths: ClosedRange<Double>, seconds: Double, seed: UInt64
    ) -> [PlannedFault] {
        var faults: [PlannedFault] = []
        for (place, kind) in FaultKind.allCases.enumerated() {
            guard let mean = means[kind], mean > 0 else { continue }
            var random = SeededGenerator(seed: seed &* 31 &+ UInt64(place))
            var time = 0.0
            while true {
                // The gap between two faults is uniform between zero and twice the mean.
                time += Double.random(in: 0...(2 * mean), using: &random)
                if time >= seconds { break }
                // Cube the random fraction to skew the fault's length towards the lower bound. Short faults would
                // otherwise be rare.
                let share = Double.random(in: 0...1, using: &random)
                let length = lengths.lowerBound + (lengths.upperBound - lengths.lowerBound) * share * share * share
                faults.append(
                    PlannedFault(
                        number: 0, kind: kind, start: .nanoseconds(Int64(time * 1e9)),
                        length: .nanoseconds(Int64(length * 1e9)), choice: random.next()))
            }
        }
        faults.sort { ($0.start, $0.kind.rawValue) < ($1.start, $1.kind.rawValue) }
        for i in faults.indices { faults[i].number = i }
        return faults
    }
}
