import ClusterSimulation
import Foundation
import MartletApply
import MartletAuth
import MartletEtcdProto
import MartletMVCC
import MartletMemberCore
import MartletMemberRuntime
import Platform
import PlatformSim
import Simulation
import SwiftProtobuf
import Testing

/// What comes of a data directory that may be damaged: everything that a member and `martletutl check` do with it.
struct DirectoryTrial {
    enum Outcome: Hashable {
        /// The member did not start, or ended later, and said why.
        case refused
        /// It started and has no leader: it takes itself for one of several members.
        case waited
        case served
    }

    private(set) var outcome = Outcome.served
    /// What the member said at its end.
    private(set) var errors: [String] = []
    let check: DirectoryCheck

    /// - Parameter forcesNewCluster: for the directory of one of several members.
    init(_ disk: SimDisk, forcesNewCluster: Bool) throws {
        check = DirectoryCheck("data", on: disk)
        var configuration = CrashRun.configuration()
        configuration.forcesNewCluster = forcesNewCluster
        for _ in 0..<2 {
            do throws(MemberError) {
                let member = try SimulatedMember(on: disk, clock: ManualClock(), configuration: configuration)
                try use(member)
            } catch {
                errors.append(error.description)
                outcome = .refused
                return
            }
            configuration.forcesNewCluster = false
        }
    }

    private mutating func use(_ member: SimulatedMember) throws(MemberError) {
        var isServed = member.run(upTo: .seconds(6)) { $0.isReady }
        if isServed {
            let bodies = Self.requests(at: member.core.applier.store.currentRevision)
            let user = ClientIdentity(user: AuthStore.rootUser, revision: member.core.applier.auth.revision)
            for (i, body) in bodies.enumerated() {
                member.post([ClientRequest(callID: UInt64(i), body: body, credentials: .claims(user))])
                isServed = member.run(upTo: .seconds(6)) { $0.responses[UInt64(i)] != nil } && isServed
            }
            // Commits, compactions, snapshots and leases that end.
            _ = member.run(upTo: .seconds(1)) { _ in false }
        }
        if let failure = member.failure { throw failure }
        outcome = isServed ? .served : .waited
        do { try member.stop() } catch {
            throw error as? MemberError ?? MemberError(.disk, "\(error)")
        }
    }

    /// One of each kind that reads or changes something of its own.
    private static func requests(at revision: Int64) -> [ClientRequest.Body] {
        func encoded(_ message: some SwiftProtobuf.Message) -> [UInt8] { (try? message.serializedBytes()) ?? [] }
        let all = Data([0])
        return [
            .range(encoded(Etcdserverpb_RangeRequest.with { ($0.key, $0.rangeEnd) = (all, all) })),
            .hashKV(encoded(Etcdserverpb_HashKVRequest())),
            .put(encoded(Etcdserverpb_PutRequest.with { $0.key = Data("k1".utf8) })),
            .leaseGrant(encoded(Etcdserverpb_LeaseGrantRequest.with { $0.ttl = 5 })), .leases, .status,
            .memberList(linearizable: true), .alarm(encoded(Etcdserverpb_AlarmRequest())),
            .deleteRange(
                encoded(Etcdserverpb_DeleteRangeRequest.with { ($0.key, $0.rangeEnd) = (Data("k2".utf8), all) })),
            .compaction(
                encoded(
                    Etcdserverpb_CompactionRequest.with { ($0.revision, $0.physical) = (max(1, revision), true) })),
            .range(encoded(Etcdserverpb_RangeRequest.with { ($0.key, $0.rangeEnd) = (all, all) })),
        ]
    }
}
