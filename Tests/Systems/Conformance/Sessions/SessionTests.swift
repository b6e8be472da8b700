import Foundation
import MartletEtcdProto
import TestSupport
import Testing

/// Differential test of random sessions: watches, leases, locks, elections, transactions and compactions get the same
/// responses and events from Martlet and from etcd. `MARTLET_SEED=N` runs a single session.
@Suite(.serialized, .needsOwnProcess) struct SessionTests {
    private static let environment = ProcessInfo.processInfo.environment
    private static let isSoak = environment["MARTLET_SOAK"] != nil
    private static let length = isSoak ? 3_000 : 250
    /// Fixed ones and a new one.
    private static let seeds: [UInt64] =
        environment["MARTLET_SEED"].flatMap { UInt64($0) }.map { [$0] }
        ?? Array(1...(isSoak ? 4 : 3)) + [newSeed(for: "sessions beside etcd")]

    @Test(arguments: seeds) func agreesWithEtcd(seed: UInt64) async throws {
        guard let martlet = Programs.martlet(for: "sessions"), let etcd = Programs.etcd35(for: "sessions") else {
            return
        }
        try await Self.compare(SessionComparison(reference: etcd, subject: martlet), seed: seed)
    }

    @Test func agreesWithEtcd37() async throws {
        guard let martlet = Programs.martlet(for: "sessions beside 3.7"),
            let etcd = Programs.etcd37(for: "sessions beside 3.7")
        else { return }
        for seed in Self.seeds {
            try await Self.compare(SessionComparison(reference: etcd, subject: martlet, version: .v37), seed: seed)
        }
    }

    /// Control: two servers of the same program do not differ.
    @Test func etcdAgreesWithItself() async throws {
        guard let etcd = Programs.etcd35(for: "sessions at two etcds") else { return }
        try await Self.compare(
            SessionComparison(reference: etcd, subject: etcd, version: nil), seed: 99)
    }

    /// Control: a single altered step at one server is reported.
    @Test func reportsAnAlteredStep() async throws {
        guard let etcd = Programs.etcd35(for: "altered sessions") else { return }
        try await withThrowingTaskGroup(of: Void.self) { group in
            for alteration in Alteration.all {
                group.addTask {
                    let comparison = SessionComparison(
                        reference: etcd, subject: etcd, version: nil,
                        alteration: { number, step in number == alteration.number ? alteration.step : step },
                        expectsDifference: true)
                    let difference = try await comparison.run(SessionComparison.fixed(Alteration.session))
                    #expect(difference?.steps.count == alteration.difference, "\(alteration.name)")
                }
            }
            try await group.waitForAll()
        }
    }

    private static func compare(_ comparison: SessionComparison, seed: UInt64) async throws {
        let start = ContinuousClock.now
        var generator = SessionGenerator(seed: seed)
        var count = 0
        var duration = Duration.zero
        var last: SessionStep?
        let difference = try await comparison.run { observation in
            if let observation, let last { generator.learn(last, observation) }
            count += 1
            duration = ContinuousClock.now - start
            last = count <= length ? generator.next() : nil
            return last
        }
        print("session with seed \(seed): \(count - 1) steps in \(duration)")
        guard let difference else { return }
        var search = comparison
        search.expectsDifference = true
        let shortest = try await search.shorten(difference, within: max(.seconds(60), duration * 10))
        Issue.record(
            """
            seed \(seed), step \(difference.steps.count)
            \(difference.text)
            \(shortest.map { "Shortest session with this difference:\n\($0.allText)" } ?? "Not reproducible.")
            Run it again with MARTLET_SEED=\(seed) swift test --filter SessionTests
            """)
    }
}

/// A short session in which one server gets another step than the other.
private struct Alteration: Sendable {
    var name: String
    /// Which step is replaced, from 1.
    var number: Int
    var step: SessionStep
    /// The first step whose results differ.
    var difference: Int

    static let session: [SessionStep] = [
        .open(stream: 0), watch(), .kv(EdgeCase.put("a", value: "1")), .cancel(0, stream: 0),
        .kv(EdgeCase.put("a", value: "2")), .kv(EdgeCase.range("a")),
    ]

    static let all: [Alteration] = [
        Alteration(name: "another value", number: 3, step: .kv(EdgeCase.put("a", value: "x")), difference: 3),
        Alteration(name: "a filter", number: 2, step: watch { $0.filters = [.noput] }, difference: 3),
        Alteration(name: "a watch that goes on", number: 4, step: .progress(stream: 0), difference: 4),
        Alteration(name: "another last value", number: 5, step: .kv(EdgeCase.put("a", value: "x")), difference: 6),
    ]

    private static func watch(_ change: (inout Etcdserverpb_WatchCreateRequest) -> Void = { _ in }) -> SessionStep {
        var request = Etcdserverpb_WatchCreateRequest()
        request.key = Data("a".utf8)
        change(&request)
        return .create(request, stream: 0)
    }
}
