import Foundation
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

/// URLs of members, good and odd: Martlet takes what etcd takes and keeps the same text, and refuses the rest with
/// etcd's error. An etcd that has to apply a bad one ends, and ends again at each start.
@Suite(.serialized, .needsOwnProcess) struct MemberURLTests {
    /// Both programs answer these alike.
    static let urls = [
        "http://127.0.0.1:1", "HTTP://127.0.0.1:1", " http://127.0.0.1:1 ", "https://LocalHost:1", "http://:1",
        "http://127.0.0.1:", "http://[::1]:1", "http://[::1%25lo]:1", "http://ü:1", "http://a%25b:1",
        "http://u:p@127.0.0.1:1", "http://127.0.0.1:1?x=1", "http://127.0.0.1:1#x y", "unix://localhost:1",
        "http://a b:1", "http://%zz:1", "http://%41:1", "unix://a\nb", "http://a\u{1}:1", "http://127.0.0.1",
        "http://127.0.0.1:x", "http://127.0.0.1:-1", "http://::1:1", "http://127.0.0.1:1/", "http://127.0.0.1:1/x",
        "ftp://127.0.0.1:1", "127.0.0.1:1", "localhost:1", "", "http:", "http:127.0.0.1:1", "://127.0.0.1:1",
    ]

    /// What Martlet refuses and etcd 3.5.1 takes: newer releases cannot read the first, which would end them, and
    /// nobody can be reached at the second.
    static let refusedByMartletAlone = ["http://[a]:1", "http://127.0.0.1:99999"]

    /// Adds a learner and removes it again.
    /// - Returns: the URLs that the member got, or the error.
    private func answer(_ urls: [String], _ client: UnaryClient) async throws -> String {
        let request: [UInt8] = try Etcdserverpb_MemberAddRequest.with {
            $0.peerUrls = urls
            $0.isLearner = true
        }.serializedBytes()
        try await client.awaitEndOfMembershipChange()
        let added: Etcdserverpb_MemberAddResponse
        switch try await client.call("/etcdserverpb.Cluster/MemberAdd", request) {
        case .failure(let code, let text): return "\(code): \(text)"
        case .message(let bytes): added = try Etcdserverpb_MemberAddResponse(serializedBytes: bytes)
        }
        let removal: [UInt8] = try Etcdserverpb_MemberRemoveRequest.with { $0.id = added.member.id }.serializedBytes()
        try await client.awaitEndOfMembershipChange()
        if case .failure(_, let text) = try await client.call("/etcdserverpb.Cluster/MemberRemove", removal) {
            throw ClusterUnderTest.Failed(description: "a learner could not be removed: \(text)")
        }
        return "\(added.member.peerUrls)"
    }

    @Test func areReadAsByEtcd() async throws {
        guard let martlet = Programs.martlet(for: "URLs of members"), let etcd = Programs.etcd35(for: "URLs of members")
        else { return }
        try await withServer(etcd) { reference in
            try await withServer(martlet) { server in
                let theirs = try await UnaryClient.connect(to: reference)
                let ours = try await UnaryClient.connect(to: server)
                var taken = 0
                for url in Self.urls {
                    var expected = try await answer([url], theirs)
                    var seen = try await answer([url], ours)
                    if seen != expected {
                        // IDs are made of the URLs and the second: a spelling of the last URL may get the ID of the
                        // removed member, and the second may have ended between the two.
                        try await Task.sleep(for: .milliseconds(1100))
                        expected = try await answer([url], theirs)
                        seen = try await answer([url], ours)
                    }
                    #expect(seen == expected, "\(url.debugDescription)")
                    if expected.hasPrefix("[") { taken += 1 }
                }
                #expect(taken > 10 && taken < Self.urls.count - 10)
                for urls in [[], ["http://b:1", "http://a:1", "http://b:1"], ["http://a:1", "http://a b:1"]] {
                    #expect(try await answer(urls, ours) == answer(urls, theirs), "\(urls)")
                }
                for url in Self.refusedByMartletAlone {
                    #expect(try await answer([url], theirs).hasPrefix("["), "\(url)")
                    #expect(try await answer([url], ours).contains("given member URLs are invalid"), "\(url)")
                }
                #expect(reference.isRunning)
                await theirs.close()
                await ours.close()
            }
        }
    }

    /// etcd does not look at the URLs of an update, and every other etcd ends when it is applied.
    @Test func anUpdateEndsNobody() async throws {
        guard let martlet = Programs.martlet(for: "updates of members"), let etcd = Programs.etcd35(for: "their others")
        else { return }
        try await ClusterUnderTest.with([martlet, etcd, etcd]) { cluster in
            for urls in [["http://a b:1"], ["http://%zz:1"], ["unix://a\nb"], ["unix:///path"], []] {
                let update = Etcdserverpb_MemberUpdateRequest.with {
                    $0.id = cluster.members[0].id
                    $0.peerUrls = urls
                }
                do {
                    let _: Etcdserverpb_MemberUpdateResponse = try await cluster.ask(0, "Cluster/MemberUpdate", update)
                    Issue.record("\(urls) were taken")
                } catch {
                    #expect("\(error)".contains("given member URLs are invalid"), "\(error)")
                }
            }
            try await cluster.put("a", "1", at: 0)
            for i in cluster.running {
                #expect(try await cluster.get("a", at: i) == "1")
                #expect(cluster.members[i].server?.isRunning == true)
            }
        }
    }

    /// The same list in other spellings gives the IDs that etcd makes of it; a member with others would stay outside.
    @Test func spellingsOfAFoundingList() async throws {
        guard let martlet = Programs.martlet(for: "spellings"), let etcd = Programs.etcd35(for: "spellings") else {
            return
        }
        try await ClusterUnderTest.with([etcd, martlet, etcd]) { options in
            let names = ["m é", "M.2", "m+3"]
            for i in options.indices {
                options[i].name = names[i]
                options[i].arguments += [
                    "--initial-advertise-peer-urls", "http://LocalHost:\(options[i].peerPort)",
                ]
            }
            let list = options.reversed().map { "\($0.name)=HTTP://LocalHost:\($0.peerPort)" }.joined(separator: ",")
            for i in options.indices { options[i].initialCluster = list }
        } _: { cluster in
            try await cluster.put("a", "1", at: 1)
            for i in cluster.running { #expect(try await cluster.get("a", at: i) == "1") }
            let clusters = try await cluster.running.asyncMap { try await cluster.status(of: $0).header.clusterID }
            #expect(Set(clusters).count == 1)
        }
    }

    /// A member whose data are gone may found another cluster at the same URLs, though its former one still runs; but
    /// not the same cluster once more.
    @Test func anotherTokenIsAnotherMember() async throws {
        let purpose = "founding with another token"
        for case let program? in [Programs.martlet(for: purpose), Skip.partWithout(Programs.etcd35(for: purpose))] {
            try await ClusterUnderTest.with([program, program]) { cluster in
                // After this read the other member knows that the first one has started.
                _ = try await cluster.get("a", at: 1)
                await cluster.stop(0)
                var options = cluster.members[0].options
                for (token, isRefused) in [("etcd-cluster", true), ("other", false)] {
                    options.dataDirectory += "-\(token)"
                    options.arguments = ["--initial-cluster-token", token]
                    let server = try TestServer(program, options)
                    let refusal = "has already been bootstrapped"
                    try await cluster.wait("\(program), \(token)") {
                        server.log.contains(refusal) || server.log.contains("starting local member")
                    }
                    #expect(server.log.contains(refusal) == isRefused, "\(program), \(token): \(server.lastLines(3))")
                    await server.crash()
                }
            }
        }
    }
}

extension UnaryClient {
    /// etcd loses a change of the membership that is proposed between the answer to the one before and the end of that
    /// one's turn in raft. Its list of alarms goes through the log, so it is answered in a later turn.
    func awaitEndOfMembershipChange() async throws { _ = try await call("/etcdserverpb.Maintenance/Alarm", []) }
}

extension Array {
    fileprivate func asyncMap<T>(_ body: (Element) async throws -> T) async throws -> [T] {
        var results: [T] = []
        for element in self { results.append(try await body(element)) }
        return results
    }
}
