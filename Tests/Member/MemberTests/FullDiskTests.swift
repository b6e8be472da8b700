import Base
import ClusterSimulation
import MartletApply
import MartletEtcdProto
import MartletMemberCore
import MartletMemberRuntime
import Platform
import PlatformSim
import Simulation
import SwiftProtobuf
import Testing

/// A member whose disk has no space for a while.
@Suite("A full disk") struct FullDiskTests {
    struct Place: Sendable, CustomTestStringConvertible {
        var testDescription: String
        var operation: Fault.Operation
        var path: String
        /// Puts before the member must have met the full disk.
        var puts = 1
    }

    static let places = [
        Place(testDescription: "for the log's last segment", operation: .write, path: ".wal"),
        Place(testDescription: "for the log's next segment", operation: .allocate, path: ".tmp", puts: 30),
        Place(testDescription: "for the backend", operation: .write, path: "snap/db"),
        Place(testDescription: "for a snapshot", operation: .write, path: ".snap", puts: 60),
    ]

    private func put(_ number: Int) throws -> ClientRequest {
        ClientRequest(
            callID: UInt64(number), body: try KV.put("key \(number)", String(repeating: "v", count: 2_000)))
    }

    @Test("Reads go on, puts are refused, and when there is space again nothing is missing", arguments: places)
    func readsGoOn(place: Place) throws {
        var configuration = SimulatedMember.configuration()
        configuration.logSegmentBytes = 40_000
        let clock = ManualClock()
        let disk = SimDisk()
        let member = try SimulatedMember(on: disk, clock: clock, configuration: configuration)
        #expect(member.run { $0.isReady })
        disk.inject(Fault(place.operation, path: place.path, times: .max, .fail(.noSpace)))

        var sent = 0
        var isRefused = false
        while !isRefused, sent < place.puts + 10 {
            sent += 1
            member.post([try put(sent)])
            _ = member.run(upTo: .milliseconds(300)) { $0.responses[UInt64(sent)] != nil }
            isRefused = member.responses[UInt64(sent)] == .failure(.noSpace)
        }
        #expect(isRefused)
        #expect(member.failure == nil)
        #expect(member.lines.count { $0.message.hasPrefix("the disk is full") } == 1)
        let all = ClientRequest(callID: 1_000, body: try KV.all())
        member.post([all])
        #expect(member.run(upTo: .seconds(1)) { $0.responses[1_000] != nil })
        let seen = try KV.pairs(try #require(member.takeResponse(1_000)).get())
        // What needs no space is not refused.
        member.post([ClientRequest(callID: 1_001, body: try KV.compact(at: 1))])
        _ = member.run(upTo: .milliseconds(500)) { _ in false }
        #expect(member.responses[1_001] != .failure(.noSpace))

        disk.clearFaults()
        #expect(member.run { $0.responses[UInt64(sent - 1)] != nil })
        _ = member.run(upTo: .seconds(4)) { _ in false }
        member.post([try put(2_000)])
        #expect(member.run { $0.responses[2_000] != nil })
        _ = try #require(member.takeResponse(2_000)).get()
        let acknowledged = (1...sent).filter {
            if case .success? = member.responses[UInt64($0)] { true } else { false }
        }
        #expect(acknowledged.count == sent - 1)
        try member.stop()
        let again = try SimulatedMember(on: disk.crash(.loseUnsynced), clock: clock, configuration: configuration)
        #expect(again.run { $0.isReady })
        again.post([all])
        #expect(again.run { $0.responses[1_000] != nil })
        let kept = try KV.pairs(try #require(again.takeResponse(1_000)).get())
        for number in acknowledged + [2_000] { #expect(kept["key \(number)"] != nil) }
        #expect(Set(seen.keys).isSubset(of: kept.keys))
    }

    @Test func anIdleLogGivesItsUnwrittenPartToTheBackend() throws {
        var configuration = SimulatedMember.configuration()
        configuration.logSegmentBytes = 400_000
        let disk = SimDisk()
        let member = try SimulatedMember(on: disk, clock: ManualClock(), configuration: configuration)
        #expect(member.run { $0.isReady })
        let segment = "data/member/wal/0000000000000000-0000000000000000.wal"
        #expect(try disk.contents(of: segment).count == 400_000)
        disk.inject(Fault(.write, path: "snap/db", times: .max, .fail(.noSpace)))
        disk.inject(Fault(.allocate, path: ".tmp", times: .max, .fail(.noSpace)))
        member.post([try put(1)])
        _ = member.run(upTo: .seconds(4)) { _ in false }
        #expect(try disk.contents(of: segment).count < 40_000)
        #expect(member.failure == nil)
    }

    @Test("The database of a leader's snapshot is opened when there is space again") func snapshotWaits() throws {
        let cluster = try SimulatedCluster(3)
        #expect(try cluster.run { $0.members.allSatisfy { $0?.isReady ?? false } })
        let leader = try #require(cluster.leader)
        let away = (leader + 1) % 3
        cluster.cutOff = [away]
        for n in 0..<100 { try MemberTests.put("k", "\(n)", at: leader, cluster) }
        cluster.cutOff = []
        #expect(try cluster.run { $0.snapshotsSent == 1 })
        cluster.busyBackends = [away]
        for _ in 0..<10 { try cluster.step() }
        cluster.fillDisk(at: "snap/db", of: away)
        cluster.busyBackends = []
        for _ in 0..<200 { try cluster.step() }
        #expect(cluster[away].failure == nil)
        #expect(cluster[away].lines.contains { $0.message.hasPrefix("the disk is full") })
        #expect(!cluster[away].lines.contains { $0.message == "applied snapshot" })
        _ = cluster.healDisk(away)
        #expect(try cluster.run { $0[away].core.revision == $0[leader].core.revision })
        #expect(cluster[away].lines.contains { $0.message == "applied snapshot" })
        try MemberTests.put("k", "after", at: leader, cluster)
        #expect(try cluster.run { $0[away].core.revision == $0[leader].core.revision })
    }

    @Test("A member that is stopped on a full disk starts again with all that it acknowledged") func stops() throws {
        let clock = ManualClock()
        let disk = SimDisk()
        let member = try SimulatedMember(on: disk, clock: clock)
        #expect(member.run { $0.isReady })
        member.post([try put(1)])
        #expect(member.run { $0.responses[1] != nil })
        disk.inject(Fault(.write, path: "snap/db", times: .max, .fail(.noSpace)))
        member.post([try put(2)])
        #expect(member.run { $0.responses[2] != nil })
        _ = member.run(upTo: .milliseconds(300)) { _ in false }
        try member.stop()
        disk.clearFaults()
        let again = try SimulatedMember(on: disk, clock: clock)
        #expect(again.run { $0.isReady })
        again.post([ClientRequest(callID: 1, body: try KV.all())])
        #expect(again.run { $0.responses[1] != nil })
        #expect(try KV.pairs(try #require(again.takeResponse(1)).get()).count == 2)
    }
}
