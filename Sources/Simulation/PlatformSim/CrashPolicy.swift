internal import Base

/// Which unsynced changes survive a power loss. Synced changes always survive.
///
/// A change is one write, one change of a file's size, or one creation, renaming or removal in a directory. Renaming is
/// atomic. Data reach the disk in sectors of 512 bytes, each of which is entirely old or entirely new.
package enum CrashPolicy: Sendable, Hashable, CustomStringConvertible {
    /// Nothing unsynced survives.
    case loseUnsynced
    /// All unsynced changes survive, as after a crash of the process alone.
    case keepUnsynced
    /// The unsynced changes reach the disk in `order`, and the power fails after a random number of them. Of the change
    /// then being written, a random set of sectors survives.
    case partial(seed: UInt64, order: WritebackOrder)

    /// The order in which the changes were written back.
    package enum WritebackOrder: Sendable, Hashable, CaseIterable {
        /// The changes are written back in the order in which they were issued.
        case issued
        /// The changes are written back in reverse order, the last one first.
        case reversed
        /// Each sector of each change is written back or lost independently.
        case scattered
    }

    /// Returns every policy: lose all changes, keep all changes, and each write-back order for each seed.
    package static func all(seeds: some Sequence<UInt64>) -> [CrashPolicy] {
        [.loseUnsynced, .keepUnsynced]
            + seeds.flatMap { seed in WritebackOrder.allCases.map { .partial(seed: seed, order: $0) } }
    }

    package var description: String {
        switch self {
        case .loseUnsynced: "lose unsynced"
        case .keepUnsynced: "keep unsynced"
        case .partial(let seed, let order): "partial, \(order), seed \(seed)"
        }
    }
}

/// Decides which unsynced changes survive a crash.
struct CrashFilter {
    private enum Rule {
        case all(Bool)
        /// The unsynced changes with sequence numbers in this range survive the crash. The change numbered `torn`
        /// survives in part.
        case range(ClosedRange<Int>?, torn: Int)
        case scattered
    }

    private let rule: Rule
    private var random: SeededGenerator

    /// - Parameter sequence: the sequence numbers of all unsynced changes, ascending.
    init(_ policy: CrashPolicy, sequence: [Int]) {
        switch policy {
        case .loseUnsynced:
            rule = .all(false)
            random = SeededGenerator(seed: 0)
        case .keepUnsynced:
            rule = .all(true)
            random = SeededGenerator(seed: 0)
        case .partial(let seed, .scattered):
            rule = .scattered
            random = SeededGenerator(seed: seed)
        case .partial(let seed, let order):
            random = SeededGenerator(seed: seed)
            guard let first = sequence.first, let last = sequence.last else {
                rule = .all(false)
                return
            }
            let kept = random.next(below: sequence.count)
            if order == .issued {
                rule = .range(kept > 0 ? first...sequence[kept - 1] : nil, torn: sequence[kept])
            } else {
                let start = sequence.count - kept
                rule = .range(kept > 0 ? sequence[start]...last : nil, torn: sequence[start - 1])
            }
        }
    }

    /// Returns whether one atomic part, such as a sector, of the change numbered `sequence` survives the crash.
    mutating func keeps(_ sequence: Int) -> Bool {
        switch rule {
        case .all(let keep): keep
        case .range(let range, let torn):
            sequence == torn ? random.chance(1, in: 2) : range?.contains(sequence) ?? false
        case .scattered: random.chance(1, in: 2)
        }
    }
}
