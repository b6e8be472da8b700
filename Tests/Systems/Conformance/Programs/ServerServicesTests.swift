import Foundation
import MartletEtcdProto
import MartletHTTP2
import SwiftProtobuf
import TestSupport
import Testing

/// What a server says of itself: the hash of its backend, its health, its services.
@Suite(.serialized, .needsOwnProcess) struct ServerServicesTests {
    private func hash(_ server: TestServer) async throws -> Etcdserverpb_HashResponse {
        let client = try await UnaryClient.connect(to: server)
        let answer = try await client.call("/etcdserverpb.Maintenance/Hash", [])
        await client.close()
        guard case .message(let bytes) = answer else { throw Failure(answer: answer) }
        return try Etcdserverpb_HashResponse(serializedBytes: bytes)
    }

    private struct Failure: Error { var answer: Answer }

    /// The same directory in one program after the other.
    @Test func hashOfTheBackendAgreesWithEtcd() async throws {
        let purpose = "hash of the backend"
        guard let martlet = Programs.martlet(for: purpose), let etcd = Programs.etcd35(for: purpose) else { return }
        let directory = try PackageFiles.temporaryDirectory("hash")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let options = TestServer.Options(dataDirectory: directory + "/data")
        let first = try await TestServer.start(etcd, options)
        try await DataFileTests.write(DataFileTests.history, to: first)
        let former = try await hash(first)
        await first.stop()

        let second = try await TestServer.start(martlet, options)
        let found = try await hash(second)
        #expect(found.header.revision == former.header.revision)
        // What has just been written is in it.
        try await DataFileTests.write([EdgeCase.put("k", value: "new")], to: second)
        let changed = try await hash(second)
        #expect(changed.hash != found.hash && changed.header.revision == found.header.revision + 1)
        await second.stop()

        let third = try await TestServer.start(etcd, options)
        // Not `former`: Martlet also keeps its client URLs there, which etcd 3.5.1 leaves out.
        let expected = try await hash(third)
        #expect(changed.hash == expected.hash && changed.header.revision == expected.header.revision)
        await third.stop()
    }

    /// Each message of a watch as etcd sends it; it goes on until the server ends.
    @Test func healthAgreesWithEtcd() async throws {
        let purpose = "health watches"
        guard let martlet = Programs.martlet(for: purpose), let etcd = Programs.etcd35(for: purpose) else { return }
        for program in [etcd, martlet] {
            try await withServer(program) { server in
                for (name, status) in [("", 1), ("etcdserverpb.KV", 3)] as [(String, UInt8)] {
                    let request = Grpc_Health_V1_HealthCheckRequest.with { $0.service = name }
                    let watch = try await ServerStream("/grpc.health.v1.Health/Watch", [request], at: server)
                    try await watch.wait(for: 1)
                    try await Task.sleep(for: .milliseconds(700))
                    #expect(watch.messages == [[8, status]] && watch.status == nil, "\(program), \"\(name)\"")
                    try await watch.close()
                }
            }
        }
    }

    @Test func healthTellsOfTheEnd() async throws {
        guard let martlet = Programs.martlet(for: "health at the end") else { return }
        try await withServer(martlet) { server in
            let request = Grpc_Health_V1_HealthCheckRequest()
            let watch = try await ServerStream("/grpc.health.v1.Health/Watch", [request], at: server)
            try await watch.wait(for: 1)
            await server.stop()
            try await watch.wait()
            #expect(watch.messages == [[8, 1], [8, 2]])
            try await watch.close()
        }
    }

    @Test func reflectionListsTheServices() async throws {
        guard let martlet = Programs.martlet(for: "reflection") else { return }
        try await withServer(martlet) { server in
            let list = Grpc_Reflection_V1_ServerReflectionRequest.with { $0.listServices = "*" }
            let symbol = Grpc_Reflection_V1_ServerReflectionRequest.with {
                $0.fileContainingSymbol = "etcdserverpb.KV"
            }
            for version in ["v1", "v1alpha"] {
                let call = try await ServerStream(
                    "/grpc.reflection.\(version).ServerReflection/ServerReflectionInfo", [list, symbol], at: server)
                try await call.wait()
                #expect(call.status?.code == 0 && call.messages.count == 2)
                let responses = try call.messages.map {
                    try Grpc_Reflection_V1_ServerReflectionResponse(serializedBytes: $0)
                }
                #expect(responses.first?.listServicesResponse.service.contains { $0.name == "etcdserverpb.KV" } == true)
                #expect(responses.last?.fileDescriptorResponse.fileDescriptorProto.count == 3)
                try await call.close()
            }
        }
    }
}
