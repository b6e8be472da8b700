import ClusterSimulation
import MartletApply
import MartletBackend
import MartletMemberCore
import MartletMemberRuntime
import MartletPlatformLinux
import Platform
import PlatformSim
import Simulation
import Testing

@Suite struct BackendWriterTests {
    /// The copy would lack the changes of the commit, and its receiver would never get them.
    @Test("After a failed commit the file is not copied") func nothingFollowsAnError() throws {
        let (disk, clock) = (SimDisk(), ManualClock())
        let configuration = SimulatedMember.configuration()
        var opener = Bootstrapper(configuration, disk: disk, clock: clock, seed: 1, passwords: LinuxPasswords())
        let (restored, files) = try opener.open()
        let core = Member(
            restored, configuration: configuration, now: clock.now(), unixMilliseconds: clock.unixMilliseconds())
        let log = files.makeWriter(configuration, clock: clock)
        var writer = BackendWriter(
            BackendSlot(files.backend), SnapshotInstaller(files, core, configuration, LinuxPasswords()),
            pipeline: log.pipeline, clock: clock)

        core.applier.backend.put([1], [2], in: .meta)
        let changes = try #require(core.applier.backend.freeze())
        disk.inject(Fault(.sync, path: "snap/db", .fail(.io)))
        var events: [MemberEvent] = []
        #expect(writer.perform([.commit(changes), .copy]) { events.append($0) } == nil)
        #expect(writer.perform([.copy]) { events.append($0) } == nil)
        #expect(events.count == 1)
        guard case .failed(let error)? = events.first else {
            Issue.record("the error is not reported: \(events)")
            return
        }
        #expect(error.kind == .disk)
    }
}
