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
        let rows = DrillRow.all.filter { $0.name.contains(pattern) }.shuffled(using: &random)
        try #require(!rows.isEmpty, "DRILL_ONLY matches none of \(DrillRow.all.map(\.name))")
        report("DRILL_SEED=\(seed)")
        let start = ContinuousClock.now
        var (passed, failed) = (0, 0)
        for row in rows where ContinuousClock.now - start + .seconds(row.seconds) <= .seconds(seconds) {
            do {
                report("ok \(row.name): \(try await Drill.run(row, seed: seed))")
                passed += 1
            } catch {
                report("FAILED \(row.name): \(error)\n  make drill DRILL_SEED=\(seed) DRILL_ONLY='\(row.name)'")
                failed += 1
            }
        }
        let wall = (ContinuousClock.now - start).components.seconds
        report("rows=\(passed + failed) of \(DrillRow.all.count) failed=\(failed) wall=\(wall)s seed=\(seed)")
        #expect(failed == 0 && passed > 0)
    }

    private func report(_ line: String) { FileHandle.standardError.write(Data("drill: \(line)\n".utf8)) }
}
