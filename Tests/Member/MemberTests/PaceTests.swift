import Base
import ClusterSimulation
import Foundation
import MartletApply
import MartletEtcdProto
import MartletMVCC
import MartletMemberCore
import MartletWatch
import PlatformSim
import Simulation
import SwiftProtobuf
import Testing

/// A writer of batches gives each iteration far more rows than one slice of background work takes.
@Suite struct PaceTests {
    private static let transactions = 20
    private static let rowsPerRound = transactions * 128

    private let member: SimulatedMember
    private var store: KeyValueStore { member.core.applier.store }

    init() throws {
        member = try SimulatedMember(
            on: SimDisk(), clock: ManualClock(), configuration: SimulatedMember.configuration())
        #expect(member.run { $0.isReady })
    }

    /// One iteration, with transactions that rewrite the same keys in every round.
    private func flood(round: Int, and other: [ClientRequest.Body] = []) throws {
        let writes: [ClientRequest.Body] = try (0..<Self.transactions).map { number in
            let request = Etcdserverpb_TxnRequest.with {
                $0.success = (0..<128).map { key in .with { $0.requestPut.key = Data("k\(number)-\(key)".utf8) } }
            }
            return .txn(try request.serializedBytes(), .write)
        }
        member.post(zip(UInt64(100 * round)..., writes + other).map { ClientRequest(callID: $0, body: $1) })
        member.iterate()
        member.writeLog()
        member.writeBackend()
        member.clock.advance(.milliseconds(10))
    }

    @Test func eventsArePublishedInTheIterationOfTheirWrites() throws {
        let subscription = FeedRequest.revision(.init(number: 1, stream: 1), range: nil, hasPrevious: true)
        member.post([ClientRequest(callID: 1, body: .watch(subscription))])
        var published: Int64 = 1
        for round in 1...8 {
            try flood(round: round)
            for case .published(let batch, _) in member.takeWatchMessages() { published = batch.last }
            #expect(published == store.currentRevision)
        }
        #expect(store.counters.puts > 5 * Self.rowsPerRound)
    }

    @Test func theHistoryStaysBoundedBetweenCompactions() throws {
        for round in 1...24 {
            try flood(round: round, and: round % 3 == 0 ? [try KV.compact(at: store.currentRevision)] : [])
            #expect(store.counters.puts - store.counters.compactedRows < 9 * Self.rowsPerRound, "in round \(round)")
        }
        #expect(store.counters.puts > 20 * Self.rowsPerRound)
    }
}
