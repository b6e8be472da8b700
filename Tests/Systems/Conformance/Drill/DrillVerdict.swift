import TestSupport
import Testing

/// Judges progress during a fault. It demands no speed, which belongs to benchmarks, but reports it.
struct DrillVerdict {
    private typealias Failed = ClusterUnderTest.Failed
    private typealias Period = Range<ContinuousClock.Instant>

    private let row: DrillRow
    private let records: [DrillProbe.Record]
    /// Calls that began later may not have ended.
    private let period: Period

    init(_ row: DrillRow, _ records: [DrillProbe.Record], during period: Range<ContinuousClock.Instant>) {
        (self.row, self.records) = (row, records)
        self.period = period.lowerBound..<(period.upperBound - .seconds(3))
    }

    /// - Returns: the figures of each member.
    func judge() throws -> String {
        try records.indices.map { i in
            let outcome = i == Drill.victim ? row.outcome : .served
            do {
                if outcome == .served { try demand(.served, of: records[i], in: period) }
                if outcome == .refused { try demand(.refused, of: records[i], in: last(0.25)) }
                if outcome != .nothing { try checkTruth(records[i]) }
                if i == Drill.victim, row.fault == .hangingDisk { try demandUnready(records[i]) }
                // etcd keeps its log in memory.
                if i != row.etcdMember { try checkMemory(records[i]) }
            } catch {
                throw Failed(description: "m\(i + 1): \(error)")
            }
            return "m\(i + 1) \(figures(records[i]))"
        }.joined(separator: "; ")
    }

    private func last(_ share: Double) -> Period {
        (period.upperBound - (period.upperBound - period.lowerBound) * share)..<period.upperBound
    }

    private func share(_ outcome: DrillProbe.Record.Outcome, _ record: DrillProbe.Record, _ period: Period) -> Double {
        let calls = record.calls.filter { period.contains($0.start) }
        return Double(calls.count { $0.outcome == outcome }) / Double(max(1, calls.count))
    }

    private func demand(_ outcome: DrillProbe.Record.Outcome, of record: DrillProbe.Record, in period: Period) throws {
        let share = share(outcome, record, period)
        guard share < 0.95 else { return }
        throw Failed(description: "only \(Int(share * 100)) % of the calls were \(outcome); \(record.lastError)")
    }

    private func checkTruth(_ record: DrillProbe.Record) throws {
        let samples = record.samples.filter { period.contains($0.time) }.sorted { $0.time < $1.time }
        guard samples.count > 3 else { throw Failed(description: "too few samples of its health") }
        for three in (3...samples.count).map({ samples[($0 - 3)..<$0] }) where three.allSatisfy(\.isReady) {
            let span = three[three.startIndex].time..<three[three.endIndex - 1].time
            if share(.served, record, span) < 0.5 {
                throw Failed(description: "ready while failing: \(record.lastError)")
            }
        }
        let due = records.flatMap(\.calls).filter { $0.start < period.upperBound - .seconds(2) }.map(\.revision).max()
        if let watched = record.watched, watched < due ?? 0 {
            throw Failed(description: "its watch is open and stale: revision \(watched) of \(due ?? 0)")
        }
    }

    /// Three election timeouts have passed when the period begins.
    private func demandUnready(_ record: DrillProbe.Record) throws {
        let ready = record.samples.count { period.contains($0.time) && $0.isReady }
        if ready > 0 { throw Failed(description: "ready in \(ready) samples while its log hangs") }
    }

    /// A member that kept the load's bytes would gain all that the last third has brought. Under the heavy load a
    /// leader may still be on its way to the 256 MiB that it keeps for a follower.
    private func checkMemory(_ record: DrillProbe.Record) throws {
        let end = last(1.0 / 3)
        let before = record.samples.filter { $0.time < end.lowerBound }.map(\.bytes).max() ?? 0
        let after = record.samples.map(\.bytes).max() ?? 0
        let load = Int((end.upperBound - end.lowerBound).components.seconds) * 20 * DrillProbe.heavyBytes
        guard row.isHeavy ? after > 400 << 20 && after - before > load / 2 : after - before > 32 << 20 else { return }
        throw Failed(description: "its memory keeps growing: from \(before >> 20) to \(after >> 20) MiB")
    }

    private func figures(_ record: DrillProbe.Record) -> String {
        let times = record.calls.filter { period.contains($0.start) }.map(\.took).sorted()
        let slow = times.isEmpty ? 0 : Int(times[times.count * 19 / 20] / .milliseconds(1))
        let memory = (record.samples.map(\.bytes).max() ?? 0) >> 20
        return "\(Int(share(.served, record, period) * 100)) % served, p95 \(slow) ms, \(memory) MiB"
    }
}

/// The control: the verdict fails what it is meant to fail.
@Suite(.needsOwnProcess) struct DrillVerdictTests {
    private let start = ContinuousClock.now

    private func judge(
        _ outcome: DrillRow.Outcome, fault: DrillRow.Fault = .silent, _ change: (inout DrillProbe.Record) -> Void
    ) -> String {
        var good = DrillProbe.Record()
        good.calls = (0..<30).map {
            .init(start: start + .seconds($0), took: .milliseconds(5), outcome: .served, revision: Int64($0))
        }
        good.samples = (0..<30).map { (start + .seconds($0), true, 1 << 20) }
        good.watched = 29
        var sick = good
        change(&sick)
        let row = DrillRow(part: .leader, fault: fault, outcome: outcome)
        do {
            _ = try DrillVerdict(row, [sick, good, good], during: start..<(start + .seconds(30))).judge()
            return "ok"
        } catch {
            return "\(error)"
        }
    }

    @Test func eachRuleCanFail() {
        func fail(_ record: inout DrillProbe.Record) {
            for i in record.calls.indices { record.calls[i].outcome = .failed }
        }
        #expect(judge(.served) { _ in } == "ok")
        #expect(judge(.served, fail).contains("of the calls were served"))
        #expect(judge(.refused, fail).contains("of the calls were refused"))
        #expect(judge(.truthful, fail).contains("ready while failing"))
        #expect(judge(.truthful) { $0.watched = 3 }.contains("open and stale"))
        #expect(judge(.truthful) { $0.watched = nil } == "ok")
        #expect(judge(.served, fault: .hangingDisk) { _ in }.contains("while its log hangs"))
        #expect(judge(.served, fault: .hangingDisk) { for i in 0..<30 { $0.samples[i].isReady = false } } == "ok")
        #expect(judge(.nothing) { for i in 0..<30 { $0.samples[i].bytes = i << 23 } }.contains("keeps growing"))
    }
}
