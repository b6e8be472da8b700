import Foundation
import Logging
import MartletBackend
import MartletEtcdProto
import MartletMVCC
import MartletMemberCore
import MartletMemberRuntime
import MartletMembership
import MartletPlatformLinux
import MartletWatch
import Platform
import PlatformSim
import Synchronization
import TestSupport
import Testing

/// Clients that take all the room there is, on a member's real threads: the work that its threads owe each other is
/// done all the same, and every call is answered.
@Suite("The work of a member's own threads", .needsOwnProcess) struct OwnWorkTests {
    /// Notes the answers, and holds up the turn that brings one which has to wait.
    private final class Sink: ResponseSink {
        let answers = Mutex<[UInt64: EtcdError?]>([:])
        /// The turn that answers callID 0 goes on when this is opened.
        let gate: any Parking = LinuxThreads().makeParker()
        let isHeld = Atomic(false)

        func deliver(_ batch: consuming ResponseBatch) {
            for response in batch.responses {
                response.snapshot?.copy.close()
                answers.withLock { $0[response.callID] = .some(response.error) }
                guard response.callID == 0 else { continue }
                isHeld.store(true, ordering: .releasing)
                gate.park(until: nil)
            }
        }

        var count: Int { answers.withLock { $0.count } }
        func error(_ callID: UInt64) -> EtcdError?? { answers.withLock { $0[callID] } }
    }

    private static func put(_ key: String, _ value: String = "v") -> ClientRequest.Body {
        var bytes: [UInt8] = []
        Wire.appendBytesField(1, key.utf8, to: &bytes)
        Wire.appendBytesField(2, value.utf8, to: &bytes)
        return .put(bytes)
    }

    private func start(on disk: SimDisk) async throws -> MemberLoop {
        var configuration = MemberConfiguration()
        configuration.name = "m1"
        configuration.dataDirectory = "data"
        configuration.backendMapCapacity = 64 << 20
        configuration.peerURLs = ["http://127.0.0.1:1"]
        configuration.initialCluster = [InitialMember(name: "m1", peerURL: "http://127.0.0.1:1")]
        let platform = MemberPlatform(
            disk: disk, clock: LinuxClock(), threads: LinuxThreads(), entropy: LinuxEntropy(),
            passwords: LinuxPasswords())
        let ready = AsyncStream.makeStream(of: Void.self)
        let member = try MemberLoop.start(
            configuration, on: platform, logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() },
            onReady: { ready.continuation.finish() }, onFailure: { Issue.record("\($0)") })
        for await _ in ready.stream {}
        return member
    }

    private func wait(_ what: Comment, _ condition: () -> Bool) async throws {
        let holds = await becomesTrue { condition() }
        try #require(holds, "waited in vain for \(what)")
    }

    @Test("Many copies at once keep no commit from the backend's file, and each is answered")
    func commitBehindCopies() async throws {
        let member = try await start(on: SimDisk())
        let sink = Sink()
        var callID: UInt64 = 0
        for _ in 0..<20 {
            let first = callID + 1
            // The put makes all of the copies wait for one commit.
            #expect(member.submit([ClientRequest(callID: first, body: Self.put("k"))], sink: sink))
            let copies = (1...300).map { ClientRequest(callID: first + $0, body: .snapshot) }
            #expect(member.submit(copies, sink: sink))
            callID = first + 300
            try await wait("300 copies") { sink.count == Int(callID) }
        }
        #expect(sink.answers.withLock { $0.values.allSatisfy { $0 == nil } })
        member.stop()
    }

    /// Notes which thread has synced the log last.
    private final class SyncThread: Sendable {
        private let last = Mutex<pthread_t?>(nil)
        func note() { last.withLock { $0 = pthread_self() } }
        func isLast(_ thread: pthread_t) -> Bool { last.withLock { $0 == thread } }
    }

    @Test("A caller who has but one put syncs the log for it, unless there are watches") func whoSyncsTheLog()
        async throws
    {
        let syncThread = SyncThread()
        let disk = SimDisk { _ in syncThread.note() }
        disk.inject(Fault(.sync, path: "wal", times: .max, .stall(.zero)))
        let member = try await start(on: disk)
        let sink = Sink()
        func submit(_ callID: UInt64) -> pthread_t {
            #expect(member.submit([ClientRequest(callID: callID, body: Self.put("k"))], sink: sink, isIdle: true))
            return pthread_self()
        }
        func callerSyncs(_ callID: UInt64) async throws -> Bool {
            let caller = submit(callID)
            try await wait("a put") { sink.count == Int(callID) }
            return syncThread.isLast(caller)
        }
        // The disk counts as slow until it has shown otherwise.
        var callID: UInt64 = 1
        while callID < 10_000, try await !callerSyncs(callID) { callID += 1 }
        #expect(callID < 10_000)

        let watch = FeedRequest.revision(.init(number: 1, stream: 1), range: nil, hasPrevious: false)
        #expect(member.submit([ClientRequest(callID: 50_000, body: .watch(watch))], sink: sink))
        for next in callID + 1...callID + 20 {
            let isCaller = try await callerSyncs(next)
            #expect(!isCaller)
        }
        member.stop()
    }

    @Test("A member with no room for requests hears of it when its log is durable") func logBehindRequests()
        async throws
    {
        let stall: any Parking = LinuxThreads().makeParker()
        let disk = SimDisk { _ in stall.park(until: nil) }
        let member = try await start(on: disk)
        let sink = Sink()
        #expect(member.submit([ClientRequest(callID: 1, body: Self.put("a"))], sink: sink))
        try await wait("the first put") { sink.count == 1 }

        disk.inject(Fault(.sync, path: "wal", .stall(.seconds(1))))
        #expect(member.submit([ClientRequest(callID: 2, body: Self.put("b"))], sink: sink))
        // A turn that does not end, while requests fill the mailbox.
        let holder = try LinuxThreads().spawn(named: "holder") {
            _ = member.submit([ClientRequest(callID: 0, body: .probe(linearizable: false))], sink: sink)
        }
        try await wait("a turn that is held up") { sink.isHeld.load(ordering: .acquiring) }
        var posted: UInt64 = 2
        while member.submit([ClientRequest(callID: posted + 1, body: .probe(linearizable: false))], sink: sink) {
            posted += 1
        }
        #expect(posted > 1000)
        // Now the log's thread reports, and finds no room.
        stall.unpark()
        try await Task.sleep(for: .milliseconds(200))
        sink.gate.unpark()
        holder.join()
        try await wait("the answers") { sink.count == Int(posted) + 1 }
        #expect(sink.error(2) == .some(nil), "the put was not told of as durable")
        member.stop()
    }
}
