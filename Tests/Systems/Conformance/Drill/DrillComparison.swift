import TestSupport
import Testing

/// Judges Martlet by what etcd's clients have seen under the same fault.
struct DrillComparison {
    /// What the probes of all members of one cluster have seen.
    struct Figures: CustomStringConvertible {
        var length: Duration
        var calls: Int
        var failed: Int
        /// The share of the puts that failed, or took at least half of the fault's delay.
        var affected: Double
        /// The longest time in which no member answered a put, or none a read.
        var pause: Duration
        /// In a row that sweeps pauses, how many of them have brought an election.
        var elections: Int = 0

        var description: String {
            "\(failed) of \(calls) calls failed, longest pause \(seconds(pause))"
                + (elections > 0 ? ", \(elections) elections" : "")
        }
    }

    /// The default of both servers.
    private static let electionTimeout: Duration = .seconds(1)

    var martlet: Figures
    var etcd: Figures
    /// What the fault and the distance add to each step of an election.
    var delay: Duration
    /// The time between two puts, if they are few: a pause is known only to that precision.
    var precision: Duration = .zero

    /// One election, which either side may have more by chance: a random wait of up to two election timeouts, and three
    /// steps, which store the candidate's vote, the voter's vote and the leader's first entry.
    var noise: Duration { Self.electionTimeout * 2 + delay * 3 }

    /// The calls that begin at all members during ``noise``.
    var noiseInCalls: Int { Int(Double(etcd.calls) * (noise / etcd.length)) }

    var noiseInPause: Duration { noise + precision }

    /// Why the row does not pass; nil if it does.
    var objection: String? {
        if etcd.calls == 0 || martlet.calls == 0 { return "a cluster has had no calls" }
        if [martlet, etcd].contains(where: { $0.affected < 0.1 }) { return "the fault has had no effect" }
        if martlet.failed > etcd.failed + noiseInCalls { return "Martlet fails more calls" }
        if martlet.elections > etcd.elections + 1 { return "Martlet holds more elections" }
        if martlet.pause > etcd.pause + noiseInPause { return "Martlet pauses longer" }
        if etcd.failed + noiseInCalls >= etcd.calls, etcd.pause + noiseInPause >= etcd.length {
            return "etcd has served too little to compare with"
        }
        return nil
    }

    var figures: String { "Martlet: \(martlet); etcd: \(etcd); noise: \(noiseInCalls) calls, \(seconds(noiseInPause))" }
}

extension DrillComparison.Figures {
    /// Counts the calls that began in `period`.
    init(_ all: [DrillProbe.Record.Call], during period: Range<ContinuousClock.Instant>, delay: Duration) {
        let calls = all.filter { period.contains($0.start) }
        let puts = calls.filter(\.isPut)
        let affected = puts.count { $0.outcome != .served || $0.took >= delay / 2 }
        let pauses = [true, false].flatMap { isPut -> [Duration] in
            let answers = all.filter { $0.isPut == isPut && $0.outcome == .served }.map { $0.start + $0.took }
            let times = [period.lowerBound] + answers.filter(period.contains).sorted() + [period.upperBound]
            return zip(times, times.dropFirst()).map { $1 - $0 }
        }
        self.init(
            length: period.upperBound - period.lowerBound, calls: calls.count,
            failed: calls.count { $0.outcome != .served },
            affected: Double(affected) / Double(max(1, puts.count)), pause: pauses.max() ?? .zero)
    }
}

private func seconds(_ time: Duration) -> String { "\((time / .milliseconds(100)).rounded() / 10) s" }

/// The control: the comparison fails what it is meant to fail.
@Suite(.needsOwnProcess) struct DrillComparisonTests {
    private typealias Call = DrillProbe.Record.Call

    private let start: ContinuousClock.Instant = .now

    /// Five puts and five reads a second for 20 s, which take 200 ms unless they are changed.
    private func figures(delay: Duration, _ change: (inout Call, _ second: Int) -> Void) -> DrillComparison.Figures {
        let calls = (0..<200).map { number -> Call in
            var call = Call(
                start: start + .milliseconds(100 * number), took: .milliseconds(200), outcome: .served,
                isPut: number % 2 == 0)
            change(&call, number / 10)
            return call
        }
        return DrillComparison.Figures(calls, during: start..<start + .seconds(20), delay: delay)
    }

    private func objection(
        delay: Duration = .zero, martlet: (inout Call, Int) -> Void, etcd: (inout Call, Int) -> Void = { _, _ in }
    ) -> String? {
        DrillComparison(martlet: figures(delay: delay, martlet), etcd: figures(delay: delay, etcd), delay: delay)
            .objection
    }

    private func failing(in seconds: some Collection<Int>) -> (inout Call, Int) -> Void {
        { call, second in if seconds.contains(second) { call.outcome = .refused } }
    }

    @Test func failedCallsCountBeyondOneElection() {
        #expect(objection(martlet: failing(in: [3, 9])) == nil)
        #expect(objection(martlet: failing(in: [3, 9, 15])) == "Martlet fails more calls")
        #expect(objection(martlet: failing(in: [3, 9, 15]), etcd: failing(in: [5])) == nil)
        #expect(objection(delay: .milliseconds(400), martlet: failing(in: [3, 9, 15])) == nil)
    }

    @Test(arguments: [true, false]) func aPauseCountsThoughNoCallFails(ofPuts: Bool) {
        func pausing(for seconds: Int) -> (inout Call, Int) -> Void {
            { call, second in
                guard call.isPut == ofPuts, (5..<5 + seconds).contains(second) else { return }
                call.took = start + .seconds(5 + seconds) - call.start
            }
        }
        #expect(objection(martlet: pausing(for: 3)) == "Martlet pauses longer")
        #expect(objection(martlet: pausing(for: 4), etcd: pausing(for: 3)) == nil)
        #expect(objection(martlet: { _, _ in }, etcd: pausing(for: 9)) == nil)
    }

    @Test func electionsCountBeyondOne() {
        let quiet = figures(delay: .zero) { _, _ in }
        var comparison = DrillComparison(martlet: quiet, etcd: quiet, delay: .zero)
        (comparison.martlet.elections, comparison.etcd.elections) = (3, 2)
        #expect(comparison.objection == nil)
        comparison.martlet.elections = 4
        #expect(comparison.objection == "Martlet holds more elections")
    }

    @Test func aRowThatProvesNothingDoesNotPass() {
        let slow: (inout Call, Int) -> Void = { call, _ in call.took = .seconds(1) }
        #expect(objection(delay: .seconds(1), martlet: slow, etcd: slow) == nil)
        #expect(objection(delay: .seconds(1), martlet: slow) == "the fault has had no effect")
        #expect(objection(delay: .seconds(1), martlet: { _, _ in }, etcd: slow) == "the fault has had no effect")
        #expect(objection(martlet: slow, etcd: failing(in: 0..<20)) == "etcd has served too little to compare with")
        #expect(objection(martlet: slow) { call, _ in call.start -= .seconds(60) } == "a cluster has had no calls")
    }
}
