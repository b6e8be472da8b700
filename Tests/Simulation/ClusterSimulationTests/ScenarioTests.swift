import Checkers
import ClusterSimulation
import Foundation
import MartletMemberCore
import Simulation
import TestSupport
import Testing

/// The standard scenarios, each with seeds that are the same every time, and some with seeds that nobody has seen.
@Suite(.needsOwnProcess) struct ScenarioTests {
    private static let environment = ProcessInfo.processInfo.environment

    /// - Returns: the counts of the run.
    @discardableResult private func expectSuccess(_ name: String, seed: UInt64) throws -> [String: Int] {
        let outcome = SimulationRun.run(try #require(Scenario.standard.first { $0.name == name }), seed: seed)
        if let violation = outcome.violation {
            Issue.record("\(name), seed \(seed): \(violation)\n  \(outcome.tail.joined(separator: "\n  "))")
        }
        return outcome.counts
    }

    private static let names = Scenario.standard.map(\.name)
    /// Drawn once for all scenarios of a test run.
    private static let firstNewSeed = newSeed(for: "the simulator's scenarios")

    /// What has to happen in the first runs of a scenario: without it they would pass and show nothing.
    private static let purposes: [String: Set<String>] = [
        "partitions": ["leadership transfers", "transfers", "appends", "events"],
        "reigns": ["mutedReign"],
        "snapshots": ["snapshots sent", "compactions"],
        "interruptions": [
            "crashInSnapshot", "crashInRestore", "crashInLogCut", "crashInReclaim", "crashInStart", "bulk reads",
        ],
        "corruptions": ["wrong values", "databases fetched"],
        "sicknesses": ["sicknesses", "calls refused for the disk"],
        "delays": ["puts under a delay"],
        "runaway": ["runaway refused", "early compactions"],
        "flood": ["flood compactions", "flood leases"],
        "tenants": ["tenants refused", "tenants' writes"],
        "leases": ["locks taken", "leases renewed"],
        "renewals": ["renewals answered late"],
        "holders": ["renewals acknowledged", "promises checked"],
        "priorities": ["transfers for priority", "transfers repeated", "writes during a transfer"],
        "sites": ["transfers for priority"],
        "permissions": ["permitted puts", "refused puts"],
        "replacements": [
            "members added", "learners promoted", "members removed", "additions repeated", "crashInMembershipChange",
        ],
        "standbys": ["writes at learners", "reads at learners", "locks taken", "events"],
        "rivals": ["rival additions made", "rival additions refused"],
        "pairs": ["members added", "learners promoted", "members removed", "kills after a change"],
        "strangers": [
            "strangers refused", "watches refused", "keys found at new members", "strangers at joining",
            "strangers at returning", "strangers at learner", "strangers at cutOff", "strangers at installingSnapshot",
            "strangers at diskFull",
        ],
        "recoveries": ["new clusters forced", "members added"],
        "upgrades": ["identities agreed", "returns to an older release", "members added"],
        "versions": ["downgrades to 3.5", "upgrades to 3.7"],
    ]

    @Test(arguments: names) func knownSeeds(name: String) throws {
        var missing = Self.purposes[name, default: []].union(["register responses"])
        for seed: UInt64 in 1...5 where !missing.isEmpty {
            missing.subtract(try expectSuccess(name, seed: seed).filter { $0.value > 0 }.keys)
        }
        #expect(missing.isEmpty)
    }

    @Test(arguments: names) func newSeeds(name: String) throws {
        let seeds = Self.firstNewSeed...(Self.firstNewSeed + (Self.environment["MARTLET_SOAK"] == nil ? 0 : 2))
        // The line is written at once, because a process that traps prints no more.
        FileHandle.standardError.write(Data("simulation: scenario \(name), seeds \(seeds)\n".utf8))
        for seed in seeds { try expectSuccess(name, seed: seed) }
    }

    /// Runs that have failed once.
    private static let findings: [(String, UInt64)] = [
        ("permissions", 983_076), ("space", 38), ("space", 117), ("sicknesses", 869_207), ("everything", 236_398),
        ("tails", 13_301), ("space", 558_880), ("space", 378_962),
    ]

    @Test(arguments: findings) func earlierFindings(name: String, seed: UInt64) throws {
        try expectSuccess(name, seed: seed)
    }

    @Test(.enabled(if: SeededBug.areAvailable, "debug builds only")) func serviceBeforeTheStateIsFound() throws {
        var options = SimulationRun.Options()
        options.bug = .member(.serveBeforeState)
        let scenario = try #require(Scenario.standard.first { $0.name == "strangers" })
        let violation = (1...5).lazy.compactMap { SimulationRun.run(scenario, seed: $0, options).violation }.first
        #expect("\(try #require(violation))".contains("a member answers only from what it knows"))
    }

    @Test(.enabled(if: SeededBug.areAvailable, "debug builds only")) func aLateExtensionOfALeaseIsFound() throws {
        var options = SimulationRun.Options()
        options.bug = .member(.extendAfterReadIndex)
        let scenario = try #require(Scenario.standard.first { $0.name == "renewals" })
        let violation = (1...5).lazy.compactMap { SimulationRun.run(scenario, seed: $0, options).violation }.first
        #expect("\(try #require(violation))".contains("a renewal counts from its arrival"))
    }

    @Test(.enabled(if: SeededBug.areAvailable, "debug builds only")) func aBrokenPromiseToAHolderIsFound() throws {
        var options = SimulationRun.Options()
        options.bug = .member(.assumeEqualTimeouts)
        let scenario = try #require(Scenario.standard.first { $0.name == "holders" })
        let violation = (1...20).lazy.compactMap { SimulationRun.run(scenario, seed: $0, options).violation }.first
        #expect("\(try #require(violation))".contains("from an acknowledged renewal"))
    }

    @Test(
        .enabled(if: SeededBug.areAvailable, "debug builds only"),
        arguments: [MemberFault.applyChangeBeforeSync, .leaveBeforeOthersKnow])
    func aForgottenRemovalIsFound(fault: MemberFault) throws {
        var options = SimulationRun.Options()
        options.bug = .member(fault)
        let scenario = try #require(Scenario.standard.first { $0.name == "pairs" })
        let seed = try #require((1...30).first { SimulationRun.run(scenario, seed: $0, options).violation != nil })
        try expectSuccess("pairs", seed: seed)
    }

    @Test(.enabled(if: SeededBug.areAvailable, "debug builds only")) func aLeaderThatChecksNoChangeIsFound() throws {
        var options = SimulationRun.Options()
        options.bug = .member(.trustFollowersCheck)
        let scenario = try #require(Scenario.standard.first { $0.name == "rivals" })
        let violation = (1...5).lazy.compactMap { SimulationRun.run(scenario, seed: $0, options).violation }.first
        #expect("\(try #require(violation))".contains("no membership change costs the quorum"))
    }

    /// A candidate that times out during its own sync needs more runs, for which `martlet-sim bugs` has the time.
    @Test(
        .enabled(if: SeededBug.areAvailable, "debug builds only"),
        arguments: [MemberFault.trustSilence, .stepDownForOwnDisk])
    func harmUnderSharedDelaysIsFound(fault: MemberFault) throws {
        var options = SimulationRun.Options()
        options.bug = .member(fault)
        let scenario = try #require(Scenario.standard.first { $0.name == "delays" })
        let seed = try #require((1...60).first { SimulationRun.run(scenario, seed: $0, options).violation != nil })
        try expectSuccess("delays", seed: seed)
    }

    /// The faults of a plan do not depend on each other, nor on how long the run takes.
    @Test func plansAreStable() throws {
        let scenario = try #require(Scenario.standard.first { $0.name == "everything" })
        let plan = SimulationRun.plan(scenario, seed: 5)
        let short = SimulationRun.plan(scenario, seed: 5, seconds: 8)
        #expect(!short.isEmpty && short.count < plan.count)
        #expect(short.map(\.choice) == plan.prefix(short.count).map(\.choice))
        #expect(plan.enumerated().allSatisfy { $0 == $1.number })
    }

    @Test func shrinkingKeepsWhatTheFailureNeeds() async throws {
        let plan = SimulationRun.plan(try #require(Scenario.standard.first { $0.name == "everything" }), seed: 5)
        let best = await Shrinker.shrink(plan, seconds: 20) { $0.faults.contains(2) && $0.faults.contains(11) }
        #expect(best.faults == [2, 11])
        #expect((Duration.zero ... .seconds(1)).contains(.seconds(best.seconds) - plan[11].start))
    }

    @Test func malformedScenarios() throws {
        #expect(try Scenario.read("- {name: a, about: b, workloads: {}, faults: {kill: 1}}").count == 1)
        for text in [
            "- {name: a, about: b}", "- {name: a, about: b, workloads: {registers: 0}}",
            "- {name: a, about: b, workloads: {nobody: 1}}", "- {name: a, about: b, workloads: {}, members: 9}",
            "- {name: a, about: b, workloads: {}, faults: {kill: 0}}",
            "- {name: a, about: b, workloads: {}, faults: {kill: .inf}}",
            "- {name: a, about: b, workloads: {}, faultLength: [3, 1]}",
            "- {name: a, about: b, workloads: {}, faultLength: [1, .inf]}", "name: a", "[]",
            "- {name: a, about: b, workloads: {}, fault: {kill: 1}}",
            "- {name: a, about: b, workloads: {}, faults: {kil: 1}}",
            "[{name: a, about: b, workloads: {}}, {name: a, about: b, workloads: {}}]",
        ] { #expect(throws: (any Error).self, "\(text)") { try Scenario.read(text) } }
    }
}
