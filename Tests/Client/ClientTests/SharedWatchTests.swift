import Foundation
import MartletClient
import TestSupport
import Testing

@Suite(.needsOwnProcess) struct SharedWatchTests {
    @Test func watchesLeaveStreamsForOtherCalls() async throws {
        try await withCluster(.martlet, arguments: ["--max-concurrent-streams=10"]) { members, client in
            let member = members[0]
            try await client.withLock("name", timeToLive: patience) { lock in
                var watches: [Reading<[WatchEvent]>] = []
                for number in 0..<200 { watches.append(Reading(try await client.watch("k\(number % 2)", from: 1))) }
                try await eventually { try await watchers(at: member) == 201 }
                try await client.renew(lock.lease.id)
                try await client.put("k1", "")
                try await eventually { watches.count { !$0.all.isEmpty } == 100 }
                watches = []
                try await eventually { try await watchers(at: member) == 1 }
            }
        }
    }

    @Test(arguments: Server.allCases) func aSlowReaderHoldsUpNoOther(server: Server) async throws {
        try await withCluster(server) { members, client in
            let member = members[0]
            var slow = try await client.watch("k").makeAsyncIterator()
            let quick = Reading(try await client.watch("k"))
            try await eventually { try await watchers(at: member) == 2 }
            for number in 0..<60 { try await client.put("k", ByteString(bytes: Data(count: 200_000 + number))) }
            try await eventually { quick.all.count == 60 }
            // The member holds back the rest.
            try await eventually { try await watchers(at: member) == 1 }
            for events in quick.all { #expect(try await slow.next() == events) }
        }
    }

    @Test(arguments: Server.allCases) func aRefusalEndsOneWatch(server: Server) async throws {
        try await withCluster(server) { _, anonymous in
            try await anonymous.addUser("root", password: "secret")
            try await anonymous.addRole("root")
            try await anonymous.grantRole("root", to: "root")
            try await anonymous.addUser("ann", password: "secret")
            try await anonymous.addRole("reader")
            try await anonymous.grantPermission(Permission(.readWrite, .prefix("a")), to: "reader")
            try await anonymous.grantRole("reader", to: "ann")
            try await anonymous.enableAuthentication()
            var ann: EtcdClient.Configuration = impatient(anonymous.eachEndpoint.map(\.endpoint))
            var root: EtcdClient.Configuration = ann
            (ann.keepaliveInterval, ann.credentials) = (nil, .password(user: "ann", password: "secret"))
            root.credentials = .password(user: "root", password: "secret")
            try await withClient(ann) { client in
                let first = Reading(try await client.watch("a"))
                try await client.put("a", "1")
                try await eventually { first.all.count == 1 }
                #expect(await code { for try await _ in try await client.watch("b", from: 1) {} } == .permissionDenied)
                let second = Reading(try await client.watch("a", from: 1))
                try await eventually { second.all.count == 1 }
                // The streams' token ends.
                try await withClient(root) { try await $0.changePassword(of: "ann", to: "secret") }
                let third = Reading(try await client.watch("a", from: 1))
                try await client.put("a", "2")
                try await eventually { [first, second, third].allSatisfy { $0.all.count == 2 } }
            }
        }
    }

    /// - Parameter overtakes: the restored cluster has passed the old revision before the client reaches it.
    @Test(arguments: Server.recent, [false, true])
    func aRestoredClusterIsNoticed(server: Server, overtakes: Bool) async throws {
        try await withCluster(server) { members, direct in
            try await direct.addUser("root", password: "secret")
            try await direct.addRole("root")
            try await direct.grantRole("root", to: "root")
            try await direct.put("c/kept", "")
            try await direct.enableAuthentication()
            var (options, program) = (members[0].options, members[0].program)
            let copy = options.dataDirectory + ".copy"
            await members[0].stop()
            try FileManager.default.copyItem(atPath: options.dataDirectory, toPath: copy)
            members[0] = try await TestServer.start(program, options)
            var root = EtcdClient.Configuration(endpoints: [members[0].endpoint])
            root.credentials = .password(user: "root", password: "secret")
            // A token has the index of its log-in, which the copy is far from.
            try await withClient(root) { for _ in 0..<60 { try await $0.addRole(UUID().uuidString) } }
            try await withClient(root) { client in
                let (mirror, watch) = (Reading(client.mirror(.prefix("c/"))), Reading(try await client.watch(.all)))
                for _ in 0..<5 { try await client.put("c/gone", "") }
                try await eventually { mirror.last?.entries["c/gone"]?.version == 5 && watch.all.count == 5 }
                await members[0].crash()
                let port = options.clientPort
                (options.dataDirectory, options.clientPort) = (copy, LoopbackPorts.next())
                let hidden = try await TestServer.start(program, options)
                root.endpoints = [hidden.endpoint]
                try await withClient(root) { other in
                    try await other.put("c/missed", "")
                    for _ in 0..<(overtakes ? 10 : 0) { try await other.put("other", "") }
                }
                await hidden.stop()
                options.clientPort = port
                members[0] = try await TestServer.start(program, options)
                #expect(try await client.get("c/missed") != nil)
                try await eventually { mirror.last?.entries.keys.sorted() == ["c/kept", "c/missed"] }
                if !overtakes { #expect(await code { try await watch.task.value } == .compacted) }
            }
        }
    }

    @Test(arguments: Server.allCases) func previousValues(server: Server) async throws {
        try await withCluster(server) { _, client in
            let client = client.namespaced("app/")
            let updates = Reading(try await client.updates(of: .all, withPreviousValues: true))
            #expect(try await client.replace("a", with: "1") == nil)
            let first = try await client.replace("a", with: "2")
            let second = try await client.remove(.all)
            #expect(first?.key == "a" && first?.value == "1" && second.map(\.value) == ["2"])
            try await eventually { updates.all.count == 3 }
            var previous: [KeyValue?] = []
            for case .changes(let changes) in updates.all { previous += changes.map(\.previous) }
            #expect(previous == [nil, first, second.first])
        }
    }

    @Test func aTimeoutOfZeroDoesNotSpin() async throws {
        try await withCluster(.martlet) { members, direct in
            var configuration = EtcdClient.Configuration(endpoints: [members[0].endpoint])
            configuration.timeout = .zero
            let revision = try await direct.put("k", "")
            try await withClient(configuration) { client in
                let events = try await client.watch("k", from: revision).first { _ in true }
                #expect(events?.count == 1)
                #expect(await code { _ = try await client.withTimeout(.seconds(Int64.min)).get("k") } == .timedOut)
            }
        }
    }

    @Test func longKeysHashApart() {
        let prefix = ByteString(String(repeating: "/", count: 100))
        #expect(Set((100..<200).map { (prefix + "\($0)").hashValue }).count > 90)
        #expect(ByteString(bytes: Data([1, 2, 3]).dropFirst()).hashValue == ByteString(bytes: [2, 3]).hashValue)
    }
}
