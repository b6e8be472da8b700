import Foundation
import Logging
import MartletClient
import TestSupport
import Testing

/// One member of three is in a state of docs/reference/member-states.md. Every observer must see a healthy cluster,
/// unless it does not with etcd 3.7 either.
@Suite(.serialized, .needsOwnProcess) struct StateObserverTests {
    private static let environment = ProcessInfo.processInfo.environment
    private static let states: [WalkedState] =
        environment["MARTLET_SOAK"] == nil ? [.returning, .quarantined] : WalkedState.allCases
    /// The proxy keeps its connection to these members, and its client does not repeat these calls.
    private static let failingWithEtcd: [WalkedState: [StateObservers.Observer]] = [
        .cutOff: [.puts, .reads, .alarmsOfAll], .learner: [.puts, .reads, .alarmsOfAll],
    ]

    @Test(arguments: states) func martletLooksHealthy(_ state: WalkedState) async throws {
        let purpose = "observers of a member's states"
        let hasReference = Self.environment["MARTLET_ETCD37"]?.isEmpty == false
        guard let martlet = Programs.martlet(for: purpose),
            let etcd = hasReference ? Programs.etcd37(for: purpose) : Programs.etcd35(for: purpose)
        else { return }
        try await observe(state, of: martlet, by: etcd) { observers in
            // Unlike etcd's, a learner of Martlet serves all calls.
            for observer in StateObservers.Observer.allCases
            where state == .learner || Self.failingWithEtcd[state]?.contains(observer) != true {
                let isSatisfied = try await observers.isSatisfied(observer)
                #expect(isSatisfied, "\(observer)")
            }
        }
    }

    /// Justifies each exception, and shows that the observers can fail.
    @Test(arguments: WalkedState.allCases.filter { failingWithEtcd[$0] != nil })
    func etcdFailsWhereMartletMay(_ state: WalkedState) async throws {
        guard let etcd = Programs.etcd37(for: "the control of the observers") else { return }
        try await observe(state, of: etcd, by: etcd) { observers in
            for observer in StateObservers.Observer.allCases {
                let fails = Self.failingWithEtcd[state]?.contains(observer) == true
                let isSatisfied = try await observers.isSatisfied(observer, within: fails ? .seconds(8) : patience)
                #expect(isSatisfied != fails, "\(observer)")
            }
        }
    }

    private func observe(
        _ state: WalkedState, of program: ServerProgram, by etcd: ServerProgram,
        _ body: (StateObservers) async throws -> Void
    ) async throws {
        let run = StateRun(state: state, programs: [program, program, program], hasUsers: false, martlet: program.path)
        try await run.withCluster { faulty, disk, directory in
            var settings = EtcdClient.Configuration(
                endpoints: faulty.cluster.members[1...].compactMap(\.server?.endpoint))
            settings.eventLoopGroup = try await NetworkLoops.loop(in: faulty.network)
            let writer = try EtcdClient(settings, logger: Logger(label: "states") { _ in SwiftLogNoOpLogHandler() })
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { await writer.run() }
                defer { group.cancelAll() }
                try await faulty.cluster.put("whole", "a value to alter", at: 0)
                let observers = try await StateObservers(
                    faulty, without: state == .electing ? 1 : 0, etcd: etcd, in: directory)
                try await StateEntry(faulty: faulty, disk: disk, token: nil, writer: writer, directory: directory)
                    .enter(state) { try await body(observers) }
            }
        }
    }
}
