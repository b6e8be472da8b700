import Foundation
import MartletEtcdProto
import MartletHTTP2
import SwiftProtobuf
import Synchronization
import TestSupport
import Testing

/// Streams whose clients require a leader, while leaders change and when there is none.
@Suite(.serialized, .needsOwnProcess) struct LeaderlessStreamTests {
    private final class Stream: Sendable {
        private final class End: Sendable { let status = Mutex<String?>(nil) }

        let call: GRPCClientStream
        private let end = End()

        init(_ method: String, _ client: UnaryClient) {
            call = client.open("/etcdserverpb.\(method)", metadata: [("hasleader", "true")]) { [end] event in
                if case .ended(let status) = event { end.status.withLock { $0 = status.message } }
            }
        }

        /// nil while it is open.
        var status: String? { end.status.withLock { $0 } }
    }

    @Test func outlastElectionsAndEndWithoutAQuorum() async throws {
        guard let martlet = Programs.martlet(for: "streams without a leader") else { return }
        try await ClusterUnderTest.with([martlet, martlet, martlet]) { cluster in
            let client = try await UnaryClient.connect(to: cluster.members[0].options)
            func idleStreams() -> [Stream] { [Stream("Watch/Watch", client), Stream("Lease/LeaseKeepAlive", client)] }
            let busy = Stream("Watch/Watch", client)
            busy.call.send(try Etcdserverpb_WatchRequest.with { $0.createRequest.key = Data([1]) }.serializedBytes())
            let before = idleStreams() + [busy]
            // As Kubernetes does.
            let progress =
                try Etcdserverpb_WatchRequest.with { $0.progressRequest = .init() }.serializedBytes() as [UInt8]
            let asking = Task {
                while (try? await Task.sleep(for: .milliseconds(2))) != nil { busy.call.send(progress) }
            }
            for round in 0..<6 { try await cluster.moveLeadership(to: round % 3) }
            asking.cancel()
            #expect(before.map(\.status) == [nil, nil, nil])
            let metrics = try await RawHTTP.ask("GET", "/metrics", port: cluster.members[0].options.clientPort)
            #expect(metrics?.body.contains(#"_requests_total{type="stream",client_api_version="unknown"} 3"#) == true)

            for i in 1...2 { await cluster.crash(i) }
            try await cluster.wait("the end of the streams") { before.allSatisfy { $0.status != nil } }
            let after = idleStreams()
            try await cluster.wait("the refusal of new streams") { after.allSatisfy { $0.status != nil } }
            #expect((before + after).allSatisfy { $0.status == EtcdError.noLeader.message })
            await client.close()
        }
    }
}
