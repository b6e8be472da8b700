import Base
import Foundation
import MartletApply
import MartletEtcdProto
import MartletMembership
import RaftCore
import SwiftProtobuf
import TestSupport
import Testing

/// Entries that other members send: what would end a member when it is applied does not get into the log.
@Suite("Admission of entries") struct AdmissionTests {
    private static let voter = ClusterMember(id: MemberID(1), peerURLs: ["http://a:1"], name: "a")
    private static let learner = ClusterMember(id: MemberID(2), peerURLs: ["http://b:1"], isLearner: true)

    private func applier() throws -> Applier {
        let applier = try TestApplier().applier
        applier.cluster.apply(.add(Self.voter))
        applier.cluster.apply(.add(Self.learner))
        return applier
    }

    private static func request(_ change: (inout Etcdserverpb_InternalRaftRequest) -> Void) throws -> [UInt8] {
        try Etcdserverpb_InternalRaftRequest.with {
            $0.header.id = 7
            change(&$0)
        }.serializedBytes()
    }

    /// A transaction in a transaction, and so on.
    private static func nested(_ depth: Int) -> Etcdserverpb_TxnRequest {
        .with { if depth > 0 { $0.success = [.with { $0.requestTxn = nested(depth - 1) }] } }
    }

    private static func legacy(_ path: String, _ value: String) -> [UInt8] {
        var data: [UInt8] = []
        Wire.appendVarintField(1, 9, to: &data)
        for (field, text) in [(2, "PUT"), (3, path), (4, value)] {
            Wire.appendBytesField(field, Array(text.utf8), to: &data)
        }
        // etcd writes all fields; by this one the request is told from the envelope of newer ones.
        Wire.appendVarintField(5, 0, to: &data)
        return data
    }

    @Test func whatMembersPropose() throws {
        let applier = try applier()
        let requests: [[UInt8]] = [
            [], Hex.bytes("22 08 0a 02 6b30 12 02 7630 a2 06 02 08 09"),
            try Self.request { $0.txn = Self.nested(100) },
            try Self.request { $0.leaseGrant.ttl = 5 }, try Self.request { $0.authEnable = .init() },
            try Self.request {
                $0.authUserAdd = .with {
                    $0.name = "é"; $0.options.noPassword = true
                }
            },
            try Self.request {
                $0.authRoleGrantPermission = .with {
                    $0.name = "r"; $0.perm.key = Data([255])
                }
            },
            try Self.request { $0.clusterVersionSet.ver = "3.7.0" },
            try Self.request { $0.clusterMemberAttrSet.memberID = 1 },
            try Self.request { $0.downgradeInfoSet.enabled = false },
            Self.legacy("/0/members/1/attributes", #"{"name":"a","clientURLs":["http://c"]}"#),
            Self.legacy("/0/version", "3.5.0"), Self.legacy("/1/key", "anything"),
        ]
        for data in requests {
            let entry = Entry(data: data)
            #expect(try applier.checkProposal(entry) == nil, "\(data)")
            #expect(throws: Never.self, "\(data)") { try Applier.checkAppended(entry) }
        }
    }

    /// etcd 3.7 proposes known fields of another wire type as unknown ones; older etcds would end by them.
    @Test func fieldsThatOlderEtcdsCannotRead() throws {
        let applier = try applier()
        // A put of "k" = "v" whose field 2 comes once more, as a varint, and one in a transaction.
        let put = Hex.bytes("0a 01 6b 12 01 76 10 05")
        let clean = Hex.bytes("0a 01 6b 12 01 76")
        func entry(_ kind: Int, _ request: [UInt8]) -> [UInt8] {
            var data: [UInt8] = []
            Wire.appendBytesField(kind, request, to: &data)
            Wire.appendBytesField(100, [0x08, 0x07], to: &data)
            return data
        }
        func txn(_ put: [UInt8]) -> [UInt8] {
            var operation: [UInt8] = []
            Wire.appendBytesField(2, put, to: &operation)
            var txn: [UInt8] = []
            Wire.appendBytesField(2, operation, to: &txn)
            return txn
        }
        for (kind, odd, expected) in [(4, put, clean), (6, txn(put), txn(clean))] {
            let appended = try applier.checkProposal(Entry(data: entry(kind, odd)))
            #expect(appended == entry(kind, expected))
        }
    }

    @Test func whatNoMemberProposes() throws {
        let applier = try applier()
        let requests: [([UInt8], String)] = [
            ([255, 255, 255], "no request"), ([0x22, 0x7f], "no request"), ([0x08, 1], "a request for nothing"),
            (Hex.bytes("ba 01 00"), "an unknown kind of request (field 23)"),
            (Hex.bytes("22 08 0a 02 6b30 12 02 7630"), "a request without an ID"),
            (Hex.bytes("22 02 08 01"), "a request without an ID"),
            (Hex.bytes("42 03 0a 01 31"), "a request without an ID"),
            (Hex.bytes("22 02 0a 01"), "no request of kind put"), (Hex.bytes("42 02 0a 01"), "kind leaseGrant"),
            (Hex.bytes("e2 44 03 0a 01 ff"), "kind authUserAdd"),
            (try Self.request { $0.txn = Self.nested(200) }, "kind txn"),
            (try Self.request { $0.clusterVersionSet.ver = "x" }, "\"x\" is no version"),
            (try Self.request { $0.clusterVersionSet.ver = "3.7" }, "\"3.7\" is no version"),
            (try Self.request { $0.clusterMemberAttrSet.memberID = 8 }, "8, which is no member"),
            (
                try Self.request {
                    $0.downgradeInfoSet = .with {
                        $0.enabled = true; $0.ver = "-"
                    }
                },
                "\"-\" is no version"
            ),
            (Self.legacy("/0/members/1/attributes", "{"), "unreadable news"),
            (Self.legacy("/0/members/9/attributes", "{}"), "9, which is no member"),
            (Self.legacy("/0/version", ""), "\"\" is no version"),
        ]
        for (data, words) in requests {
            let error = #expect(throws: EntryRefusal.self, "\(words)") { try applier.checkProposal(Entry(data: data)) }
            #expect(error?.description.contains(words) == true, "\(words): \(String(describing: error))")
        }
    }

    private static func change(_ type: ConfChangeType, _ id: UInt64, _ context: String = "") -> Entry {
        ConfChange(id: 5, type: type, nodeID: MemberID(id), context: Array(context.utf8)).entry
    }

    @Test func configurationChanges() throws {
        let applier = try applier()
        for entry in [
            Self.change(.addNode, 3, #"{"id":3,"peerURLs":["http://c:1"],"isPromote":false}"#),
            Self.change(.addLearnerNode, 3, #"{"id":3,"peerURLs":["http://c:1"],"isLearner":true,"isPromote":false}"#),
            Self.change(.addNode, 2, #"{"id":2,"peerURLs":null,"isPromote":true}"#),
            Self.change(.updateNode, 1, #"{"id":1,"peerURLs":["http://c:1"]}"#), Self.change(.removeNode, 2),
            Self.change(.removeNode, 77),
        ] { #expect(try applier.checkProposal(entry) == nil, "\(entry)") }
        let refused: [(Entry, String)] = [
            (Self.change(.addNode, 3), "without an ID"),
            (Self.change(.addNode, 3, "{"), "configuration change: "), (Self.change(.addNode, 3, "[]"), "no record"),
            (Self.change(.addNode, 3, #"{"id":4,"peerURLs":["http://c:1"]}"#), "names 4"),
            (Self.change(.addNode, 3, #"{"id":3}"#), "bad peer URLs []"),
            (Self.change(.addNode, 3, #"{"id":3,"peerURLs":["http://a b:1"]}"#), "bad peer URLs"),
            (Self.change(.addNode, 3, #"{"id":3,"peerURLs":["unix:///path"]}"#), "bad peer URLs"),
            (Self.change(.addNode, 3, #"{"id":3,"peerURLs":[5]}"#), "bad field \"peerURLs\""),
            (Self.change(.addNode, 3, #"{"id":3,"peerURLs":["http://c:1"],"PeerURLs":["x"]}"#), "\"PeerURLs\""),
            (Self.change(.addNode, 2, #"{"id":2,"peerURLs":"x","isPromote":true}"#), "bad field \"peerURLs\""),
            (Self.change(.updateNode, 1, #"{"id":1,"peerURLs":["http://%zz:1"]}"#), "bad peer URLs"),
            (Self.change(.removeNode, 1), "is the last voter"), (Self.change(.removeNode, 0), "of nobody"),
            (Entry(type: .confChange, data: [255]), "configuration change"),
            (Entry(type: .confChangeV2, data: []), "second form"),
        ]
        for (entry, words) in refused {
            let error = #expect(throws: EntryRefusal.self, "\(words)") { try applier.checkProposal(entry) }
            #expect(error?.description.contains(words) == true, "\(words): \(String(describing: error))")
        }
        // The path of a socket is good where no old etcd can be.
        applier.cluster.setVersion(SemanticVersion(major: 3, minor: 6))
        #expect(try applier.checkProposal(Self.change(.addNode, 3, #"{"id":3,"peerURLs":["unix:///path"]}"#)) == nil)
    }

    /// Of what a leader has appended only that is refused which would end this member.
    @Test func appendedEntries() throws {
        for entry in [
            Entry(data: [255, 255]), Entry(data: Hex.bytes("ba 01 00")), Entry(type: .confChange, data: [255]),
            Entry(type: .confChangeV2, data: []),
        ] { #expect(throws: EntryRefusal.self) { try Applier.checkAppended(entry) } }
        for entry in [Entry(data: Hex.bytes("22 02 08 01")), Self.change(.removeNode, 1)] {
            #expect(throws: Never.self) { try Applier.checkAppended(entry) }
        }
    }
}

extension Entry {
    fileprivate init(type: EntryType = .normal, data: [UInt8]) {
        self.init(type: type, term: .zero, index: .zero, data: data)
    }
}
