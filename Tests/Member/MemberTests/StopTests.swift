import Base
import Foundation
import Logging
import MartletBackend
import MartletEtcdProto
import MartletMVCC
import MartletMemberCore
import MartletMemberRuntime
import MartletMembership
import MartletPlatformLinux
import Platform
import PlatformSim
import Synchronization
import TestSupport
import Testing

/// The end of a member on its real threads.
@Suite("A member that is stopped", .needsOwnProcess) struct StopTests {
    /// Counts answers.
    private final class Sink: ResponseSink {
        let answers = Mutex(0)
        func deliver(_ batch: consuming ResponseBatch) {
            let count = batch.responses.count
            answers.withLock { $0 += count }
        }
    }

    private func start(
        in directory: String, on disk: any Disk,
        onFailure: @escaping @Sendable (MemberError) -> Void = { Issue.record("\($0)") }
    ) async throws -> MemberLoop {
        var configuration = MemberConfiguration()
        configuration.name = "m1"
        configuration.dataDirectory = directory
        configuration.backendMapCapacity = 64 << 20
        configuration.peerURLs = ["http://127.0.0.1:1"]
        configuration.initialCluster = [InitialMember(name: "m1", peerURL: "http://127.0.0.1:1")]
        configuration.backendBatchInterval = .microseconds(50)
        let platform = MemberPlatform(
            disk: disk, clock: LinuxClock(), threads: LinuxThreads(), entropy: LinuxEntropy(),
            passwords: LinuxPasswords())
        let ready = AsyncStream.makeStream(of: Void.self)
        let member = try MemberLoop.start(
            configuration, on: platform, logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() },
            onReady: { ready.continuation.finish() }, onFailure: onFailure)
        for await _ in ready.stream {}
        return member
    }

    @Test("frees its directory after a failure, whoever still refers to it", arguments: [".wal", "snap/db"])
    func directoryIsFree(failing path: String) async throws {
        let disk = SimDisk()
        let hasFailed = Atomic(false)
        let member = try await start(in: "data", on: disk) { _ in hasFailed.store(true, ordering: .relaxed) }
        disk.inject(Fault(.sync, path: path, .fail(.io)))
        var put: [UInt8] = []
        Wire.appendBytesField(1, "key".utf8, to: &put)
        #expect(member.submit([ClientRequest(callID: 1, body: .put(put))], sink: Sink()))
        let isNoticed = await becomesTrue { hasFailed.load(ordering: .relaxed) }
        member.stop()
        #expect(isNoticed)
        try await start(in: "data", on: disk).stop()
        withExtendedLifetime(member) {}
    }

    /// Commits are due so often that one is almost always under way, or falls due, while the threads end.
    @Test("leaves a backend file that holds all it has applied") func backendIsWhole() async throws {
        for round in 0..<25 {
            let directory = try PackageFiles.temporaryDirectory("stop")
            defer { try? FileManager.default.removeItem(atPath: directory) }
            let member = try await start(in: directory, on: LinuxDisk())
            let sink = Sink()
            let count = 200
            for i in 0..<count {
                var put: [UInt8] = []
                Wire.appendBytesField(1, "key \(i)".utf8, to: &put)
                Wire.appendBytesField(2, [UInt8](repeating: 1, count: 2_000), to: &put)
                #expect(member.submit([ClientRequest(callID: UInt64(i), body: .put(put))], sink: sink))
            }
            try #require(await becomesTrue { sink.answers.withLock { $0 } >= count })
            member.stop()
            let file = try BackendFile.open(directory + "/member/snap/db", on: LinuxDisk())
            let store = try KeyValueStore(BufferedBackend(try file.read()))
            #expect(store.currentRevision == Int64(count) + 1, "round \(round)")
            try file.close()
        }
    }
}
