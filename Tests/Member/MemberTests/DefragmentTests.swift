import Base
import ClusterSimulation
import Foundation
import MartletApply
import MartletBackend
import MartletEtcdProto
import MartletMVCC
import MartletMemberCore
import MartletMemberRuntime
import Platform
import PlatformSim
import Simulation
import SwiftProtobuf
import Testing

/// The backend file is rewritten while the member serves.
@Suite struct DefragmentTests {
    private static let path = "data/member/snap/db"
    private let clock = ManualClock()

    private func start(on disk: SimDisk, stepBytes: Int = 400) throws -> SimulatedMember {
        var configuration = SimulatedMember.configuration()
        configuration.defragmentationStepBytes = stepBytes
        configuration.backendBatchInterval = .milliseconds(20)
        let member = try SimulatedMember(on: disk, clock: clock, configuration: configuration)
        #expect(member.run { $0.isReady })
        return member
    }

    @discardableResult
    private func call(_ body: ClientRequest.Body, _ member: SimulatedMember) throws -> [UInt8] {
        member.post([ClientRequest(callID: 1, body: body)])
        #expect(member.run { $0.responses[1] != nil })
        return try #require(member.takeResponse(1)).get()
    }

    /// Every third key has had a secret, whose compaction has only just begun.
    private func withReplacedSecrets(on disk: SimDisk) throws -> SimulatedMember {
        let member = try start(on: disk)
        for number in 0..<90 {
            try call(KV.put("k\(number)", String(repeating: number % 3 == 0 ? "secret" : "plain ", count: 100)), member)
        }
        for number in stride(from: 0, to: 90, by: 3) { try call(KV.put("k\(number)", "sealed"), member) }
        try call(KV.compact(at: member.core.revision), member)
        return member
    }

    private func holdsSecret(_ disk: SimDisk) throws -> Bool {
        Data(try disk.contents(of: Self.path)).range(of: Data("secretsecret".utf8)) != nil
    }

    @Test func theFileIsDenseWithoutOldValuesAndRests() throws {
        let disk = SimDisk()
        let member = try withReplacedSecrets(on: disk)
        #expect(try holdsSecret(disk))
        let before = try KV.pairs(try call(KV.all(), member))
        #expect(try call(.defragment, member).isEmpty)
        #expect(try !holdsSecret(disk))
        #expect(member.core.applier.backend.sizeInUse < 60 * 700 + 5 * 4096)
        #expect(member.core.applier.backend.size <= member.core.applier.backend.sizeInUse + 16 * 4096)
        let file = try disk.contents(of: Self.path)
        _ = member.run(upTo: .seconds(3)) { _ in false }
        let rests = try disk.contents(of: Self.path) == file
        #expect(rests)
        #expect(try KV.pairs(try call(KV.all(), member)) == before)
    }

    @Test(arguments: [6, 11, 17]) func aFewLargeValuesLeaveFewFreePages(count: Int) throws {
        let member = try start(on: SimDisk(), stepBytes: 400_000)
        for number in 0..<count { try call(KV.put("k\(number)", String(repeating: "v", count: 139_000)), member) }
        try call(.defragment, member)
        #expect(member.core.applier.backend.size < count * 139_000 * 6 / 5)
    }

    @Test(arguments: UInt64(1)...4) func changesMeanwhileAreInTheNewFile(seed: UInt64) throws {
        let disk = SimDisk(isLocal: seed % 2 == 0)
        let member = try withReplacedSecrets(on: disk)
        var random = SeededGenerator(seed: seed)
        var changes = 0
        member.post([ClientRequest(callID: 2, body: .defragment)])
        while member.responses[2] == nil {
            changes += 1
            let grant = Etcdserverpb_LeaseGrantRequest.with { $0.ttl = 600 }
            switch random.next(below: 4) {
            case 0: try call(.leaseGrant(try grant.serializedBytes()), member)
            case 1: _ = try? call(KV.compact(at: member.core.revision), member)
            default: try call(KV.put("k\(random.next(below: 120))", "\(changes)"), member)
            }
        }
        #expect(changes > 3 && member.responses[2] == .success([]))
        func state(_ member: SimulatedMember) throws -> [String] {
            #expect(member.run { !$0.isCompacting })
            let store = member.core.applier.store
            return ["\(try store.hashKV(0).hash)", "\(store.leaseRecords)"]
        }
        let expected = try state(member)
        try member.stop()
        #expect(try state(try start(on: disk.crash(.loseUnsynced))) == expected)
    }

    @Test func aCrashAtAnySyncLosesNothing() throws {
        let prepared = SimDisk()
        let first = try withReplacedSecrets(on: prepared)
        let expected = try KV.pairs(try call(KV.all(), first))
        try first.stop()
        var syncs = 0
        while true {
            syncs += 1
            let disk = prepared.crash(.loseUnsynced)
            let member = try start(on: disk)
            disk.stop(atSync: disk.syncCount + syncs)
            member.post([ClientRequest(callID: 1, body: .defragment)])
            if member.run(until: { $0.responses[1] != nil }), member.responses[1] == .success([]) { break }
            let survivor = disk.crash(.loseUnsynced)
            #expect(try KV.pairs(try call(KV.all(), try start(on: survivor))) == expected, "sync \(syncs)")
            #expect(try !survivor.list("data/member/snap").contains { $0.contains("tmp") })
            try #require(syncs < 200)
        }
        #expect(syncs > 10)
    }

    @Test(arguments: 0..<6) func aKillDuringTheReplacementOnARemoteDiskLosesNothing(calls: Int) throws {
        let disk = SimDisk(isLocal: false)
        let member = try withReplacedSecrets(on: disk)
        let expected = try KV.pairs(try call(KV.all(), member))
        disk.add(CrashPoint(id: 1, afterChanges: calls, from: (.rename, "db.martlet-aside")))
        member.post([ClientRequest(callID: 1, body: .defragment)])
        _ = member.run { $0.responses[1] != nil }
        #expect((disk.reachedCrashPoint != nil) == (calls < 5))
        disk.clearCrashPoints()
        #expect(try disk.exists(Self.path) == (calls != 1))
        disk.releaseLocks()
        let restarted = try start(on: disk)
        #expect(try KV.pairs(try call(KV.all(), restarted)) == expected)
        #expect(try disk.list("data/member/snap").filter { $0.hasPrefix("db") } == ["db"])
    }

    @Test func aSecondProcessLeavesAReplacementAlone() throws {
        let disk = SimDisk(isLocal: false)
        let member = try withReplacedSecrets(on: disk)
        try disk.rename(Self.path, to: Self.path + ".martlet-aside.1")
        let refusal = #expect(throws: MemberError.self) { try start(on: disk) }
        #expect(refusal?.kind == .inUse)
        #expect(throws: BackendError.locked(Self.path)) { try BackendFile.open(Self.path, on: disk) }
        #expect(try !disk.exists(Self.path))
        try member.stop()
        // The log alone would give the same keys, so damage shows that the start takes the file that was set aside.
        try disk.flipBit(0, at: 20, of: Self.path + ".martlet-aside.1")
        try disk.flipBit(0, at: 4096 + 20, of: Self.path + ".martlet-aside.1")
        let damage = #expect(throws: MemberError.self) { try start(on: disk) }
        #expect(damage?.kind == .corruption)
    }

    @Test func anEmptyFileInTheDatabasesPlaceDoesNotHideIt() throws {
        let disk = SimDisk(isLocal: false)
        var configuration = SimulatedMember.configuration()
        (configuration.snapshotCount, configuration.logSegmentBytes, configuration.maxWALs) = (5, 20_000, 1)
        let member = try SimulatedMember(on: disk, clock: clock, configuration: configuration)
        #expect(member.run { $0.isReady })
        for number in 0..<40 { try call(KV.put("k\(number)", String(repeating: "v", count: 5_000)), member) }
        try member.stop()
        try BackendFile.open("data/empty", on: disk).close()
        try disk.rename(Self.path, to: Self.path + ".martlet-aside.1")
        try disk.rename("data/empty", to: Self.path)
        let refusal = #expect(throws: MemberError.self) { try start(on: disk) }
        #expect(refusal?.description.hasSuffix("as db.martlet-aside.1") == true)
        disk.releaseLocks()
        try disk.remove(Self.path)
        #expect(try KV.pairs(try call(KV.all(), try start(on: disk))).count == 40)
    }

    /// The member would otherwise go on in a file that has lost its name.
    @Test(arguments: [true, false]) func aRenameWithoutAnAnswerStopsTheMember(isLocal: Bool) throws {
        let disk = SimDisk(isLocal: isLocal)
        let member = try withReplacedSecrets(on: disk)
        let expected = try KV.pairs(try call(KV.all(), member))
        disk.inject(Fault(.rename, path: "db.tmp.0 \(Self.path)", .loseAnswer(.io)))
        member.post([ClientRequest(callID: 1, body: .defragment)])
        _ = member.run { $0.failure != nil }
        #expect(member.failure?.kind == .disk)
        disk.releaseLocks()
        #expect(try KV.pairs(try call(KV.all(), try start(on: disk))) == expected)
    }

    @Test func withoutRoomForTheCopyTheMemberGoesOn() throws {
        let disk = SimDisk()
        let member = try withReplacedSecrets(on: disk)
        disk.inject(Fault(.write, path: "db.tmp", after: 6, times: .max, .fail(.noSpace)))
        let error = #expect(throws: EtcdError.self) { try call(.defragment, member) }
        #expect(error?.message.contains("no space left") == true)
        #expect(try !disk.list("data/member/snap").contains { $0.contains("tmp") })
        try call(KV.put("k", "v"), member)
        disk.clearFaults()
        try call(.defragment, member)
    }
}
