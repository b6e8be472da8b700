internal import MartletAdmission
internal import MartletMVCC
internal import Platform

/// Limits how much of the member's reading one party gets while it has neighbours, however many connections it uses.
/// In each iteration it may read one slice at once, and it may have one plan on another thread. Its further reads wait
/// in the ``ReadQueue``.
struct ReadTurns {
    private struct Plan { weak var pin: RevisionPin? }

    /// How soon the queue looks again for a party whose plan was still being read. The end of a plan is no event, but
    /// the request for the next part usually follows it.
    static let pollInterval: Duration = .microseconds(500)

    private let sliceUnits: Int
    private var unitsInIteration: [Party: Int] = [:]
    private var plans: [Party: Plan] = [:]

    init(sliceUnits: Int) { self.sliceUnits = sliceUnits }

    mutating func beginIteration() { if !unitsInIteration.isEmpty { unitsInIteration.removeAll() } }

    /// Records the work that a party's read has done on its arrival.
    mutating func spend(_ units: Int, of party: Party) { unitsInIteration[party, default: 0] += max(1, units) }

    func hasSpentSlice(_ party: Party) -> Bool { unitsInIteration[party] ?? 0 >= sliceUnits }

    mutating func began(_ plan: RangePlan, of party: Party) { plans[party] = Plan(pin: plan.pin) }

    /// Returns whether another thread has yet to finish the party's last plan.
    func hasPlan(_ party: Party) -> Bool { !plans.isEmpty && plans[party]?.pin != nil }

    /// Forgets the plans that have ended.
    mutating func tidy() { if !plans.isEmpty { plans = plans.filter { $0.value.pin != nil } } }
}
