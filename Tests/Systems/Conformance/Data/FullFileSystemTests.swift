import Foundation
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

/// A member whose file system is really full: a small one in memory, which needs root.
@Suite(.needsOwnProcess) struct FullFileSystemTests {
    @Test("Reads go on and puts are refused; puts go on when there is space, and nothing is lost after a kill")
    func readsGoOn() async throws {
        guard let program = Programs.martlet(for: "a full file system") else { return }
        try await SmallFileSystem.with(for: "a full file system") { try await readsGoOn(program, $0) }
    }

    @Test("A store that has filled its disk says so, gives a backup, and shrinks after a deletion")
    func wayOut() async throws {
        guard let program = Programs.martlet(for: "a full file system") else { return }
        try await SmallFileSystem.with(for: "a full file system") { disk in
            let server = try await TestServer.start(
                program, TestServer.Options(dataDirectory: disk.directory + "/data"))
            let client = try await AuthClient.connect(to: server)
            func put(_ number: Int) async throws -> Bool {
                let request = Etcdserverpb_PutRequest.with {
                    $0.key = Data("k\(number)".utf8)
                    $0.value = Data(count: 1_000_000)
                }
                if case .message = try await client.call("KV/Put", request) { return true } else { return false }
            }
            func isReady() async throws -> Bool {
                try await RawHTTP.ask("GET", "/readyz", port: server.options.clientPort)?.status == 200
            }
            var number = 0
            // Not by `dbSize`, which counts the changes that still wait in memory.
            func storedPuts() throws -> Int {
                var file = stat()
                try #require(stat(disk.directory + "/data/member/snap/db", &file) == 0)
                return file.st_blocks * 512 / 1_000_000
            }
            while try await put(number), number < 400 {
                number += 1
                // A debug build writes its backend so slowly that the log would run ahead and take the reserve.
                let mayGoOn = try await becomesTrue {
                    if try storedPuts() >= number - 8 { return true }
                    return try await !isReady()
                }
                try #require(mayGoOn)
            }
            // Longer than a single failed write is remembered.
            try await Task.sleep(for: .seconds(4))
            #expect(try await !isReady())
            let backup = try await client.first("/etcdserverpb.Maintenance/Snapshot", [], token: nil)
            guard case .message? = backup else {
                let answer = backup.map { "\($0)" } ?? "no answer"
                throw ClusterUnderTest.Failed(description: "no backup after \(number) puts: \(answer)\n\(server.log)")
            }
            let all = Etcdserverpb_DeleteRangeRequest.with {
                $0.key = Data("k".utf8)
                $0.rangeEnd = Data("l".utf8)
            }
            let deleted: Etcdserverpb_DeleteRangeResponse = try await client.expect("KV/DeleteRange", all)
            let compaction = Etcdserverpb_CompactionRequest.with { $0.revision = deleted.header.revision }
            try await client.expect("KV/Compact", compaction, as: Etcdserverpb_CompactionResponse.self)
            #expect(try await becomesTrue { try await isReady() })
            #expect(try await put(0))
            await client.close()
            await server.stop()
        }
    }

    private func readsGoOn(_ program: ServerProgram, _ disk: SmallFileSystem) async throws {
        let options = TestServer.Options(dataDirectory: disk.directory + "/data")
        var server = try await TestServer.start(program, options)
        var client = try await UnaryClient.connect(to: server)
        var acknowledged = 0
        func put(_ value: Int = 1_000_000) async throws -> Bool {
            let request = KVRequest.put(
                .with {
                    $0.key = Data("key \(acknowledged)".utf8)
                    $0.value = Data(count: value)
                })
            guard case .put = try await client.call(request) else { return false }
            acknowledged += 1
            return true
        }
        func count() async throws -> Int64 {
            let all = Etcdserverpb_RangeRequest.with {
                $0.key = Data([0])
                $0.rangeEnd = Data([0])
                $0.countOnly = true
            }
            guard case .range(let response) = try await client.call(.range(all)) else { return -1 }
            return response.count
        }

        for _ in 0..<10 { #expect(try await put()) }
        try disk.fill()
        // The log's last segment has its space already, so some puts still get through.
        var puts = 0
        while try await put(), puts < 200 { puts += 1 }
        #expect(puts < 200)
        // The one that met the full disk waits, and may be done later.
        #expect((Int64(acknowledged)...Int64(acknowledged + 1)).contains(try await count()))
        #expect(server.isRunning)
        #expect(server.log.contains("the disk is full"))

        try disk.free()
        #expect(try await becomesTrue { try await put() })
        #expect(try await put())
        let total = try await count()
        await client.close()
        await server.crash()
        server = try await TestServer.start(program, options)
        client = try await UnaryClient.connect(to: server)
        #expect(try await count() == total)
        await client.close()
        await server.stop()
    }
}
