import Foundation
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

/// Every kind of data directory that etcd and its tools leave, made by the real programs, then opened by the same etcd
/// and by Martlet: the answers are the same, but where the table says why not.
///
/// Of 3.6 and 3.7, where they cannot be had, the golden directories stand for them: `WayBackTests`, `FixtureTests`.
@Suite(.serialized, .needsOwnProcess) struct DirectoryKindsTests {
    struct Case: Sendable, CustomTestStringConvertible {
        var kind: DirectoryKind
        var release: DirectoryKind.Release
        var testDescription: String { "\(release.rawValue): \(kind.name)" }
    }

    /// The short form has every fifth kind, and once, as the newest release that is here leaves it.
    static let shortForm: [Case] = DirectoryKind.all.enumerated().compactMap { number, kind in
        guard number.isMultiple(of: 5) else { return nil }
        return (kind.releases.last(where: \.isHere) ?? kind.releases.last).map { Case(kind: kind, release: $0) }
    }

    static let remaining: [Case] = DirectoryKind.all
        .flatMap { kind in kind.releases.map { Case(kind: kind, release: $0) } }
        .filter { test in !shortForm.contains { $0.testDescription == test.testDescription } }

    private static let isSoak = ProcessInfo.processInfo.environment["MARTLET_SOAK"] != nil

    /// What clients see.
    private struct Content: Equatable {
        var keyValues: [Mvccpb_KeyValue] = []
        /// Over all rows since the last compaction.
        var hash: UInt32 = 0
        var members: [String] = []
        var leases: [Etcdserverpb_LeaseTimeToLiveResponse] = []
    }

    private enum Opening {
        case serves(Content)
        case fails(log: String)
    }

    @Test(.enabled(if: isSoak, "long form only"), arguments: remaining)
    func otherKindsAndReleases(_ test: Case) async throws {
        try await etcdAndMartletOpenIt(test)
    }

    @Test(arguments: shortForm) func etcdAndMartletOpenIt(_ test: Case) async throws {
        let purpose = "directory, \(test.testDescription)"
        guard let martlet = Programs.martlet(for: purpose), let etcd = test.release.etcd(for: purpose) else { return }
        let directory = try PackageFiles.temporaryDirectory("kind")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let shop = DirectoryWorkshop(directory, etcd)
        do { try await test.kind.make(shop) } catch is DirectoryWorkshop.Skipped { return }
        print("ran: \(purpose)")
        let theirs = try await open(try await shop.copy(for: shop.etcd), with: shop.etcd, test.kind.answer)
        let members = try await shop.copy(for: martlet)
        let ours = try await open(members, with: martlet, test.kind.answer)
        switch (test.kind.answer, theirs, ours) {
        case (.same, .serves(let expected), .serves(let found)), (.better, .serves(let expected), .serves(let found)):
            #expect(found == expected)
        case (.better, .fails, .serves): break
        case (.refused(let texts), .fails(let first), .fails(let second)):
            #expect(texts.contains(where: first.contains), "\(first)")
            #expect(texts.contains(where: second.contains), "\(second)")
        case (.safer(let text), .serves, .fails(let log)): #expect(log.contains(text), "\(log)")
        default: Issue.record("etcd: \(theirs)\nMartlet: \(ours)")
        }
        guard case .serves(let content) = ours else { return }
        // What was opened opens again, with what has been written since.
        if case .serves(let again) = try await open(members, with: martlet, test.kind.answer) {
            #expect(again.keyValues.count == content.keyValues.count + 1)
        } else {
            Issue.record("does not open again")
        }
    }

    // MARK: -

    /// Starts all members, looks at what they serve, and stops them. Martlet is to write a key as well.
    private func open(
        _ members: [TestServer.Options], with program: ServerProgram, _ answer: DirectoryKind.Answer
    ) async throws -> Opening {
        var servers: [Int: TestServer] = [:]
        var failures: [TestServer.NotReady] = []
        await withTaskGroup(of: (Int, Result<TestServer, any Error>).self) { group in
            for (i, member) in members.enumerated() {
                group.addTask {
                    var options = member
                    // What etcd does not open it waits for.
                    if case .better = answer, program.name != "martlet" { options.readyWithin = .seconds(8) }
                    do {
                        let server = try await TestServer.start(program, options)
                        return (i, .success(server))
                    } catch {
                        return (i, .failure(error))
                    }
                }
            }
            for await (i, result) in group {
                switch result {
                case .success(let server): servers[i] = server
                case .failure(let error as TestServer.NotReady): failures.append(error)
                case .failure(let error): Issue.record("\(error)")
                }
            }
        }
        if let failure = failures.first {
            for server in servers.values { await server.crash() }
            #expect(program.name != "martlet" || failure.end?.signalled == false, "\(failure)")
            return .fails(log: failure.log)
        }
        let content = try await content(members.indices.compactMap { servers[$0] })
        if program.name == "martlet", let first = servers[0] {
            try await DataFileTests.write([EdgeCase.put("opened", value: "1")], to: first)
        }
        for server in servers.values { await server.stop() }
        return .serves(content)
    }

    private func content(_ servers: [TestServer]) async throws -> Content {
        var content = Content()
        (content.keyValues, content.hash) = try await DataFileTests.everything(servers[0])
        // The others, which may be learners, come to the same.
        for server in servers.dropFirst() {
            try await wait("\(server.options.name) of \(server.program) to catch up") {
                let request = Etcdserverpb_RangeRequest.with {
                    ($0.key, $0.rangeEnd) = (Data([0]), Data([0]))
                    $0.serializable = true
                }
                let range: Etcdserverpb_RangeResponse = try await DirectoryWorkshop.ask("KV/Range", request, of: server)
                return range.kvs == content.keyValues
            }
        }
        try await wait("all members to say their names") {
            let list: Etcdserverpb_MemberListResponse = try await DirectoryWorkshop.ask(
                "Cluster/MemberList", Etcdserverpb_MemberListRequest(), of: servers[0])
            content.members = list.members.map {
                "\($0.id) \($0.name) \($0.peerUrls) \($0.clientUrls) \($0.isLearner)"
            }.sorted()
            return list.members.count { !$0.clientUrls.isEmpty } >= servers.count
        }
        let leases: Etcdserverpb_LeaseLeasesResponse = try await DirectoryWorkshop.ask(
            "Lease/LeaseLeases", Etcdserverpb_LeaseLeasesRequest(), of: servers[0])
        for lease in leases.leases {
            let request = Etcdserverpb_LeaseTimeToLiveRequest.with {
                $0.id = lease.id
                $0.keys = true
            }
            var response: Etcdserverpb_LeaseTimeToLiveResponse = try await DirectoryWorkshop.ask(
                "Lease/LeaseTimeToLive", request, of: servers[0])
            // What is left of it, and who says so.
            response.ttl = 0
            response.clearHeader()
            content.leases.append(response)
        }
        return content
    }

    private func wait(_ what: String, until condition: () async throws -> Bool) async throws {
        guard try await becomesTrue(condition) else {
            throw DirectoryWorkshop.Failed(description: "waited in vain for \(what)")
        }
    }
}
