import Foundation
import MartletClient
import TestSupport
import Testing

@Suite(.needsOwnProcess) struct CoordinationTests {
    @Test(arguments: Server.allCases) func aLeaseLastsAsLongAsItsBody(server: Server) async throws {
        try await withCluster(server) { _, client in
            try await client.withLease(timeToLive: .seconds(2)) { lease in
                try await client.put("alive", "", lease: lease.id)
                try await Task.sleep(for: .seconds(3))
                #expect(try await client.get("alive")?.lease == lease.id)
            }
            #expect(try await client.get("alive") == nil)
            let revoked = await code {
                try await client.withLease(timeToLive: .seconds(2)) { lease in
                    try await client.revoke(lease.id)
                    try await awaitCancellation()
                }
            }
            #expect(revoked == .lost)
        }
    }

    @Test func aCancelledHolderKeepsTheLockWhileItCleansUp() async throws {
        try await withCluster(.martlet) { _, client in
            let log = Locked<[String]>([])
            let first = Task {
                try await client.withLock("name", timeToLive: .seconds(3)) { _ in
                    log.change { $0.append("first") }
                    try? await awaitCancellation()
                    try await Task { try await Task.sleep(for: .seconds(4)) }.value
                    log.change { $0.append("clean") }
                }
            }
            try await eventually { log.value == ["first"] }
            first.cancel()
            try await client.withLock("name") { _ in log.change { $0.append("second") } }
            #expect(log.value == ["first", "clean", "second"])
            try await first.value
        }
    }

    /// The holder knows one member only, which stops answering.
    @Test func aHolderThatIsCutOffEndsBeforeTheNextBegins() async throws {
        try await withCluster(.martlet, size: 3) { members, _ in
            let members = members
            let log = Locked<[String]>([])
            try await withClient(.init(endpoints: [members[0].endpoint])) { cutOff in
                try await withClient(.init(endpoints: members[1...].map(\.endpoint))) { others in
                    let first = Task {
                        try await cutOff.withLock("name", timeToLive: .seconds(3)) { lock in
                            log.change { $0.append("first") }
                            try? await awaitCancellation()
                            log.change { $0.append("cancelled") }
                            return lock
                        }
                    }
                    try await eventually { log.value == ["first"] }
                    members[0].pause()
                    try await others.withLock("name") { _ in log.change { $0.append("second") } }
                    #expect(log.value == ["first", "cancelled", "second"])
                    #expect(await code { _ = try await first.value } == .lost)
                }
            }
        }
    }

    @Test(arguments: Server.allCases) func leadersFollowEachOther(server: Server) async throws {
        try await withCluster(server) { _, client in
            let client = client.namespaced("app/")
            let held = Locked<[Ownership]>([])
            func stand(_ name: ByteString) -> Task<Void, any Error> {
                Task {
                    try await client.withLeadership(of: "office", as: name) { leadership in
                        held.change { $0.append(leadership) }
                        try? await awaitCancellation()
                    }
                }
            }
            var leaders = client.leaders(of: "office").makeAsyncIterator()
            #expect(try await leaders.next() == .some(nil))
            var candidates: [Task<Void, any Error>] = []
            for name in ["a", "b", "c"] as [ByteString] {
                candidates.append(stand(name))
                try await eventually { try await client.page(.all, limit: 0).count == candidates.count }
            }
            #expect(try await leaders.next()??.value == "a")
            try await eventually { held.value.count == 1 }
            // One that gives up waiting lets nobody in.
            candidates[1].cancel()
            await #expect(throws: CancellationError.self) { try await candidates[1].value }
            #expect(
                try await client.commit(Transaction().when(held.value[0].isHeld)).succeeded && held.value.count == 1)
            candidates[0].cancel()
            try await candidates[0].value
            #expect(try await leaders.next()??.value == "c")
            try await eventually { held.value.count == 2 }
            #expect(held.value[1].fencingRevision > held.value[0].fencingRevision)
            #expect(try await !client.commit(Transaction().when(held.value[0].isHeld)).succeeded)
            try await client.delete(.all)
            #expect(await code { try await candidates[2].value } == .lost)
        }
    }

    @Test func theExampleRunsAndIsTheTutorialsCode() async throws {
        let program =
            URL(fileURLWithPath: CommandLine.arguments[0]).deletingLastPathComponent().path + "/leader-election"
        let result = try await Subprocess.run(program)
        let lines = result.text.split(separator: "\n")
        #expect(result.status == 0 && result.errors.isEmpty, "\(result.errorText)")
        #expect(
            lines.count == 3 && Set(lines.map { $0.prefix(1) }).count == 3 && lines.last?.hasSuffix("term 3") == true)
        func text(_ path: String) throws -> String {
            try String(contentsOfFile: "\(PackageFiles.root)/\(path)", encoding: .utf8)
        }
        let code = try text("Examples/LeaderElection/main.swift")
        let blocks = try text("Sources/Client/MartletClient/MartletClient.docc/ElectALeader.md")
            .components(separatedBy: "```swift\n").dropFirst().map { $0.components(separatedBy: "```")[0] }
        #expect(blocks.count == 3 && blocks.allSatisfy(code.contains))
        let front = try #require(try text("README.md").components(separatedBy: "```swift\n").dropFirst().first)
        #expect(code.contains(front.components(separatedBy: "```")[0]))
    }
}
