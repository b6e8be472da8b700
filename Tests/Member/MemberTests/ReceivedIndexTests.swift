import Base
import ClusterSimulation
import Foundation
import MartletApply
import MartletBackend
import MartletEtcdProto
import MartletMVCC
import MartletMemberCore
import MartletMemberRuntime
import MartletPlatformLinux
import Platform
import PlatformSim
import RaftCore
import Simulation
import SwiftProtobuf
import Testing

/// The key index that the check of a snapshot hands to its installation.
@Suite struct ReceivedIndexTests {
    private let configuration = SimulatedMember.configuration()

    /// The file of a member that has put `count` keys, copied to `path` on `disk`.
    private func store(_ count: Int, at path: String, on disk: SimDisk) throws {
        let own = SimDisk()
        let member = try SimulatedMember(on: own, clock: ManualClock(), configuration: configuration)
        #expect(member.run { $0.isReady })
        let puts = Etcdserverpb_TxnRequest.with { txn in
            txn.success = (0..<count).map { n in .with { $0.requestPut.key = Data("key \(n)".utf8) } }
        }
        member.post([ClientRequest(callID: 1, body: .txn(try puts.serializedBytes(), .write))])
        #expect(member.run { $0.responses[1] != nil && !$0.core.applier.backend.hasChanges })
        #expect(member.run { !$0.core.applier.backend.isCommitting })
        let source = try own.open(configuration.backendPath, .read)
        let target = try disk.open(path, .truncate)
        let bytes = try source.read(at: 0, count: Int(try source.size()))
        try target.write(bytes.span.bytes, at: 0)
        try target.close()
    }

    @Test(arguments: [300, 500]) func itServesOnlyItsOwnFile(installedKeys: Int) throws {
        let (disk, clock, received) = (SimDisk(), ManualClock(), ReceivedIndex())
        var opener = Bootstrapper(configuration, disk: disk, clock: clock, seed: 1, passwords: LinuxPasswords())
        let (restored, files) = try opener.open()
        let core = Member(restored, configuration: configuration, now: clock.now(), unixMilliseconds: 0)
        let installer = SnapshotInstaller(files, core, configuration, LinuxPasswords(), received: received)
        var snapshot = Snapshot()
        snapshot.metadata.index = LogIndex(100)
        let path = "\(configuration.snapshotDirectory)/\(Hexadecimal.padded(UInt64(100))).snap.db"
        try store(300, at: path, on: disk)
        try configuration.checkReceivedDatabase(
            path, of: LogIndex(100), on: disk, passwords: LinuxPasswords(), received: received)
        #expect(!received.isEmpty)

        if installedKeys != 300 { try store(installedKeys, at: path, on: disk) }
        try installer.renameDatabase(of: snapshot)
        let installed = try installer.openDatabase(of: snapshot, in: BackendSlot(files.backend))
        #expect(installed.applier.store.liveKeyCount == installedKeys && received.isEmpty)
    }
}
