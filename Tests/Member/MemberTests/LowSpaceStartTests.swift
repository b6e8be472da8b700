import Base
import ClusterSimulation
import MartletMemberCore
import MartletMemberRuntime
import MartletPlatformLinux
import MartletWAL
import Platform
import PlatformSim
import RaftCore
import Simulation
import Testing

/// A member on a disk with little or no free space, where it needs none or has a reserve.
@Suite struct LowSpaceStartTests {
    private func put(_ number: UInt64, at member: SimulatedMember) throws {
        member.post([ClientRequest(callID: number, body: try KV.put("k\(number)", "v"))])
        #expect(member.run(upTo: .milliseconds(500)) { $0.responses[number] != nil })
        _ = try #require(member.takeResponse(number)).get()
    }

    @Test func aRestartNeedsNoNewFileAndNoNewBlock() throws {
        let (disk, clock) = (SimDisk(), ManualClock())
        let member = try SimulatedMember(on: disk, clock: clock)
        #expect(member.run { $0.isReady })
        try member.stop()
        disk.inject(Fault(.open, path: ".touch", times: .max, .fail(.noSpace)))
        // The one allocation that succeeds takes back what the start has freed.
        disk.inject(Fault(.allocate, after: 1, times: .max, .fail(.noSpace)))
        let again = try SimulatedMember(on: disk, clock: clock)
        #expect(again.run { $0.isReady })
        try put(1, at: again)
    }

    @Test func aWriteThatTheReserveCoversRefusesNoPut() throws {
        var configuration = SimulatedMember.configuration()
        configuration.logSegmentBytes = 400_000
        let disk = SimDisk()
        var opener = Bootstrapper(configuration, disk: disk, clock: ManualClock(), seed: 1, passwords: LinuxPasswords())
        let writer = try opener.open().1.makeWriter(configuration, clock: ManualClock())
        try writer.pipeline.prepare()
        disk.inject(Fault(.write, path: ".wal", .fail(.noSpace)))
        var completed: [UInt64] = []
        let work = WALWork.append(sequence: 1, hardState: HardState(term: Term(2)), entries: [], sync: true)
        try writer.perform([work], completed: { completed.append($0.sequence) }, cut: {})
        #expect(completed == [1] && !writer.isWaiting && !writer.pipeline.isOverdue && disk.waitingFaults == 0)
    }

    @Test func aCommitThatTheReserveCoversRefusesNoPut() throws {
        let disk = SimDisk()
        let member = try SimulatedMember(on: disk, clock: ManualClock())
        member.prepareSegment()
        #expect(member.run { $0.isReady })
        disk.inject(Fault(.write, path: "snap/db", .fail(.noSpace)))
        try put(1, at: member)
        #expect(member.run { _ in disk.waitingFaults == 0 })
        _ = member.run(upTo: .milliseconds(200)) { _ in false }
        try put(2, at: member)
    }

    @Test func theCheckFindsALastSegmentOfZeros() throws {
        let disk = SimDisk()
        let member = try SimulatedMember(on: disk, clock: ManualClock())
        #expect(member.run { $0.isReady })
        try member.stop()
        #expect(!DirectoryCheck("data", on: disk).hasProblems)
        try disk.install(
            [UInt8](repeating: 0, count: 4096), at: "data/member/wal/0000000000000001-0000000000000009.wal")
        #expect(
            DirectoryCheck("data", on: disk).findings.contains { $0.level == .problem && $0.text.contains("no record") }
        )
    }
}
