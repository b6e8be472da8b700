import Base
import ClusterSimulation
import Foundation
import MartletEtcdProto
import MartletMemberCore
import MartletMemberRuntime
import MartletMembership
import SwiftProtobuf
import Testing

/// Transactions that older releases of etcd in the same cluster would apply differently.
@Suite struct OlderEtcdTests {
    private func started(version: String) throws -> SimulatedCluster {
        let cluster = try SimulatedCluster(3)
        func all(_ version: String) -> (SimulatedCluster) -> Bool {
            { $0.members.allSatisfy { $0?.isReady ?? false && $0?.core.statistics().clusterVersion == version } }
        }
        #expect(try cluster.run(until: all("3.7.0")))
        guard version != "3.7.0" else { return cluster }
        let downgrade = Etcdserverpb_DowngradeRequest.with {
            $0.action = .enable
            $0.version = version
        }
        _ = try ask(.downgrade(try downgrade.serializedBytes()), at: 0, cluster).get()
        #expect(try cluster.run(upTo: .seconds(10), until: all(version)))
        return cluster
    }

    private func txn(_ change: (inout Etcdserverpb_TxnRequest) -> Void) throws -> ClientRequest.Body {
        var request = Etcdserverpb_TxnRequest()
        change(&request)
        return .txn(try request.serializedBytes(), .write)
    }

    private func putAndRead(_ key: String, _ read: String, at revision: Int64) throws -> ClientRequest.Body {
        try txn {
            $0.success = [
                .with { $0.requestPut.key = Data(key.utf8) },
                .with {
                    $0.requestRange.key = Data(read.utf8)
                    $0.requestRange.revision = revision
                },
            ]
        }
    }

    /// Below 3.7 the transaction goes through the log inside another one; the client sees no difference.
    @Test(arguments: ["3.7.0", "3.6.0"]) func readsAtRevisions(version: String) throws {
        let cluster = try started(version: version)
        for value in ["1", "2", "3"] { try put("a", value, at: 1, cluster) }
        let bytes = try ask(try putAndRead("b", "a", at: 3), at: 1, cluster).get()
        let response = try Etcdserverpb_TxnResponse(serializedBytes: bytes)
        #expect(response.succeeded && response.responses.count == 2)
        #expect(response.header.revision == 5 && response.header.memberID == cluster.id(1).rawValue)
        #expect(response.responses[1].responseRange.kvs.map(\.value) == [Data("2".utf8)])
        #expect(try ask(try putAndRead("c", "a", at: 99), at: 1, cluster) == .failure(.futureRevision))
        #expect(cluster[1].core.statistics().revision == 5)
    }

    /// More than one iteration reads: the rest is read after the transaction was applied.
    @Test(arguments: ["3.7.0", "3.6.0"]) func longReadsAtRevisions(version: String) throws {
        let cluster = try started(version: version)
        let count = MemberLimits.readsPerIteration + 500
        for start in stride(from: 0, to: count, by: 500) {
            let puts = try txn { request in
                request.success = (start..<start + 500).map { key in .with { $0.requestPut.key = Data("\(key)".utf8) } }
            }
            _ = try ask(puts, at: 1, cluster).get()
        }
        let revision = cluster[1].core.revision
        let read = try txn {
            $0.success = [
                .with { $0.requestPut.key = Data("new".utf8) },
                .with {
                    $0.requestRange = .with {
                        $0.key = Data([0])
                        $0.rangeEnd = Data([0])
                        $0.revision = revision
                    }
                },
            ]
        }
        let response = try Etcdserverpb_TxnResponse(serializedBytes: ask(read, at: 1, cluster).get())
        #expect(response.succeeded && response.header.revision == revision + 1)
        #expect(response.responses.last?.responseRange.kvs.count == count)
    }

    @Test func nestedPutsAreRefusedBeforeTheLogWhileSpaceIsShort() throws {
        let cluster = try started(version: "3.7.0")
        let alarm = Etcdserverpb_AlarmRequest.with {
            $0.action = .activate
            $0.memberID = 1
            $0.alarm = .nospace
        }
        _ = try ask(.alarm(try alarm.serializedBytes()), at: 0, cluster).get()
        let nested = try txn {
            $0.success = [.with { $0.requestTxn.success = [.with { $0.requestPut.key = Data("a".utf8) }] }]
        }
        let committed = cluster[0].core.statistics().committedIndex
        #expect(try ask(nested, at: 0, cluster) == .failure(.noSpace))
        #expect(cluster[0].core.statistics().committedIndex == committed)
        let delete = try txn {
            $0.success = [.with { $0.requestTxn.success = [.with { $0.requestDeleteRange.key = Data("a".utf8) }] }]
        }
        _ = try ask(delete, at: 0, cluster).get()
    }

    @Test(arguments: [
        ("3.4.41", [TxnDifference.rights, .putRights, .space, .ranges]), ("3.4.45", [.space, .ranges]),
        ("3.5.1", [.rights, .putRights, .space, .ranges]), ("3.5.29", [.putRights, .space, .ranges]),
        ("3.5.28", [.putRights, .space, .ranges]), ("3.5.30", [.space, .ranges]), ("3.5.33", [.ranges]),
        ("3.6.8", [.rights, .putRights, .space, .ranges]), ("3.6.10", [.putRights, .space, .ranges]),
        ("3.6.11", [.space, .ranges]), ("3.6.14", [.ranges]), ("3.7.0", [.space]), ("3.7.1", []),
        ("3.8.0", []),
    ])
    func releases(version: String, differences: [TxnDifference]) throws {
        let version = try SemanticVersion(parsing: version)
        #expect(TxnDifference.allCases.filter { $0.concerns(version) } == differences)
    }
}
