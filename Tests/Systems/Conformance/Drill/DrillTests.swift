import Base
import ClusterSimulation
import Foundation
import TestSupport
import Testing

/// `make drill`: three members with TLS and authentication, under load, through faults that last. The checkers of the
/// simulation judge what clients were told; `DrillProbe` demands progress. See docs/internals/testing.md.
@Suite(.serialized) struct DrillTests {
    private static let environment = ProcessInfo.processInfo.environment

    @Test(.enabled(if: environment["DRILL_SECONDS"] != nil, "make drill runs it")) func drill() async throws {
        let seconds = try #require(Self.environment["DRILL_SECONDS"].flatMap(Int.init))
        let seed = Self.environment["DRILL_SEED"].flatMap(UInt64.init) ?? UInt64.random(in: 1...999_999)
        let pattern = try Regex(Self.environment["DRILL_ONLY"] ?? "")
        var random = SeededGenerator(seed: seed)
        let tables = [DrillRow.all, DrillRow.ofEtcd + DrillRow.compared].map {
            $0.filter { $0.name.contains(pattern) }.shuffled(using: &random)
        }
        let names = (DrillRow.all + DrillRow.ofEtcd + DrillRow.compared).map(\.name)
        try #require(!tables.joined().isEmpty, "DRILL_ONLY matches none of \(names)")
        report("DRILL_SEED=\(seed)")
        let start = ContinuousClock.now
        // The rows with etcd have little load, and run beside the others.
        async let ofEtcd = run(tables[1], seed: seed, until: start + .seconds(seconds))
        let results = await run(tables[0], seed: seed, until: start + .seconds(seconds)) + ofEtcd
        let (wall, failed) = ((ContinuousClock.now - start).components.seconds, results.compactMap(\.self))
        report("rows=\(results.count) of \(names.count) failed=\(failed.count) wall=\(wall)s seed=\(seed)")
        #expect(!results.isEmpty)
        // At the end, since a row's own report may be far up in a log of which only the tail is kept.
        for failure in failed { Issue.record("\(failure)") }
    }

    /// - Returns: for each row that had time, the first line of its failure, if it has failed.
    private func run(_ rows: [DrillRow], seed: UInt64, until end: ContinuousClock.Instant) async -> [String?] {
        var results: [String?] = []
        for row in rows where ContinuousClock.now + .seconds(row.seconds) <= end {
            do {
                report("ok \(row.name): \(try await Drill.run(row, seed: seed))")
                results.append(nil)
            } catch {
                report("FAILED \(row.name): \(error)\n  make drill DRILL_SEED=\(seed) DRILL_ONLY=\"^\(row.name)\"")
                results.append("\(row.name): " + "\(error)".prefix { !$0.isNewline })
            }
        }
        return results
    }

    private func report(_ line: String) { FileHandle.standardError.write(Data("drill: \(line)\n".utf8)) }
}
