import Base
import ClusterSimulation
import Foundation
import Synchronization
import TestSupport
import Testing

/// `make drill`: three members with TLS and authentication, under load, through faults that last. The checkers of the
/// simulation judge what clients were told; `DrillProbe` demands progress. See docs/internals/testing.md.
@Suite(.serialized, .needsOwnProcess) struct DrillTests {
    /// Rows that have not begun.
    private final class Queue: Sendable {
        private let rows: Mutex<ArraySlice<DrillRow>>

        init(_ rows: [DrillRow]) { self.rows = Mutex(rows[...]) }

        func next() -> DrillRow? { rows.withLock { $0.popFirst() } }
    }

    private static let environment = ProcessInfo.processInfo.environment

    @Test(.enabled(if: environment["DRILL_SECONDS"] != nil, "make drill runs it")) func drill() async throws {
        let seconds = try #require(Self.environment["DRILL_SECONDS"].flatMap(Int.init))
        let seed = Self.environment["DRILL_SEED"].flatMap(UInt64.init) ?? UInt64.random(in: 1...999_999)
        let pattern = try Regex(Self.environment["DRILL_ONLY"] ?? "")
        let words = Self.environment["DRILL_SURROUNDINGS"] ?? ""
        let surroundings = try DrillSurroundings(seed: seed, overriddenBy: words)
        var random = SeededGenerator(seed: seed)
        let known = [DrillRow.ofNameServers + DrillRow.ofClients, DrillRow.all, DrillRow.compared, DrillRow.ofEtcd]
        let tables = known.map { table in
            table.filter { $0.name.contains(pattern) }.shuffled(using: &random).map { $0.placed(in: surroundings) }
        }
        let names = known.joined().map(\.name)
        try #require(!tables.joined().isEmpty, "DRILL_ONLY matches none of \(names)")
        let variables = "DRILL_SEED=\(seed) DRILL_SURROUNDINGS=\(surroundings)"
        report(variables)
        let start = ContinuousClock.now
        let (named, loaded, compared, ofEtcd) = (Queue(tables[0]), Queue(tables[1]), Queue(tables[2]), Queue(tables[3]))
        // The other rows have little load, and run beside the loaded ones. Two lanes share the rows of etcd.
        let lanes = [[named], [loaded, ofEtcd], [compared, ofEtcd]]
        let results = await run(lanes, seed: seed, variables, until: start + .seconds(seconds))
        let (wall, failed) = ((ContinuousClock.now - start).components.seconds, results.compactMap(\.self))
        report(
            "rows=\(results.count) of \(names.count) failed=\(failed.count) wall=\(wall)s seed=\(seed)"
                + " surroundings=\(surroundings)")
        #expect(!results.isEmpty)
        // At the end, since a row's own report may be far up in a log of which only the tail is kept.
        for failure in failed { Issue.record("\(failure)") }
    }

    /// - Parameters:
    ///   - lanes: they run at the same time. Each takes one row after the other from its queues.
    ///   - variables: for the command that repeats a row.
    /// - Returns: for each row that had time, the first line of its failure, if it has failed.
    private func run(
        _ lanes: [[Queue]], seed: UInt64, _ variables: String, until end: ContinuousClock.Instant
    ) async -> [String?] {
        await withTaskGroup(of: [String?].self) { group in
            for lane in lanes {
                group.addTask {
                    var results: [String?] = []
                    for queue in lane {
                        while let row = queue.next() {
                            guard ContinuousClock.now + .seconds(row.seconds) <= end else { continue }
                            results.append(await run(row, seed: seed, variables))
                        }
                    }
                    return results
                }
            }
            return await group.reduce([], +)
        }
    }

    private func run(_ row: DrillRow, seed: UInt64, _ variables: String) async -> String? {
        do {
            report("ok \(row.name): \(try await Drill.run(row, seed: seed))")
            return nil
        } catch {
            report("FAILED \(row.name): \(error)\n  make drill \(variables) DRILL_ONLY=\"^\(row.name)\"")
            return "\(row.name): \(Drill.firstLine(of: error))"
        }
    }

    private func report(_ line: String) { FileHandle.standardError.write(Data("drill: \(line)\n".utf8)) }
}
