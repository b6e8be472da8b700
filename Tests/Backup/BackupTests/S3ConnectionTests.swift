import Foundation
import MartletBackupStores
import MartletOperations
import MartletStreams
import NIOCore
import NIOPosix
import Synchronization
import TestSupport
import Testing

/// Connections to a bucket that fall silent, break off or are slow, and whom TLS trusts.
@Suite(.serialized, .needsOwnProcess) struct S3ConnectionTests {
    private static let size: Int = 3 << 20
    private static let header: Int = 128 << 10

    private func store(in cloud: MockCloud, silence: Duration = .seconds(1), busy: Duration = .seconds(30)) throws
        -> S3Store
    {
        var timeouts: S3Timeouts = S3Timeouts()
        (timeouts.silence, timeouts.unreported, timeouts.busy) = (silence, .zero, busy)
        cloud.change { $0.objects["history-1/a"] = patterned(Self.size) }
        return try cloud.store(.container, timeouts: timeouts)
    }

    private func offsets(_ cloud: MockCloud) -> [Int] {
        cloud.state.requests.compactMap { $0["range"]?.firstMatch(of: /=(\d+)/).flatMap { Int($0.1) } }
    }

    @Test(arguments: [MockCloud.Reply.Delivery.nothing, .silentAfter(bytes: 65_535)])
    func aRangeThatBringsLittleIsRepeated(delivery: MockCloud.Reply.Delivery) async throws {
        try await MockCloud.with { cloud throws in
            cloud.change { state in
                state.script = { request, reply, state in
                    guard request["range"]?.hasPrefix("bytes=\(Self.header)-") == true else { return }
                    (reply.delivery, state.script) = (delivery, { _, _, _ in })
                }
            }
            #expect(try store(in: cloud).open("history-1/a").all() == patterned(Self.size))
            #expect(offsets(cloud).drop { $0 == 0 }.prefix(2) == [Self.header, Self.header])
            #expect(cloud.state.warnings.contains { $0.hasSuffix("is silent for 1 s; trying again") })
        }
    }

    /// Every answer at that offset fails, so only a request for the rest leads on.
    @Test(arguments: [MockCloud.Reply.Delivery.silentAfter(bytes: 65_536), .closedAfter(bytes: 1_000_001)])
    func aRangeGoesOnWhereItsConnectionFailed(delivery: MockCloud.Reply.Delivery) async throws {
        try await MockCloud.with { cloud throws in
            cloud.change { state in
                state.script = { request, reply, _ in
                    if request["range"]?.hasPrefix("bytes=\(Self.header)-") == true { reply.delivery = delivery }
                }
            }
            #expect(try store(in: cloud).open("history-1/a").all() == patterned(Self.size))
            #expect(cloud.state.warnings.contains { $0.hasSuffix("asking for the rest") })
        }
    }

    @Test func anUploadResumesAtAPartThatWasRefused() async throws {
        try await MockCloud.with { cloud in
            cloud.change { state in
                state.script = { request, reply, state in
                    guard request.query.contains("partNumber=2") else { return }
                    (reply, state.script) = (.error(400, "IncompleteBody"), { _, _, _ in })
                }
            }
            let bytes = patterned(17 << 20)
            try store(in: cloud).write(Pieces(bytes, size: 1 << 20), size: Int64(bytes.count), to: "history-1/b")
            let parts = cloud.state.requests.compactMap { $0.query.firstMatch(of: /partNumber=(\d+)/)?.1 }
            let isWhole = cloud.state.objects["history-1/b"] == bytes
            #expect(parts == ["1", "2", "2", "3"] && isWhole)
        }
    }

    @Test func aSilentUploadIsRepeated() async throws {
        try await MockCloud.with { cloud in
            cloud.change { state in
                state.script = { request, reply, state in
                    if request.method == "PUT" { (reply, state.script) = (.silence, { _, _, _ in }) }
                }
            }
            try store(in: cloud).put(patterned(Self.size), to: "history-1/b")
            #expect(cloud.state.objects["history-1/b"] == patterned(Self.size))
            #expect(cloud.state.warnings.first?.contains("the connection is silent for 1 s; trying again") == true)
        }
    }

    @Test func aSlowAnswerIsNotSilent() async throws {
        try await MockCloud.with { cloud throws in
            cloud.change { state in
                state.script = { _, reply, _ in
                    if reply.body.count > 1 << 20 { reply.delivery = .slowly(.milliseconds(130)) }
                }
            }
            #expect(try store(in: cloud, silence: .seconds(3)).open("history-1/a").all() == patterned(Self.size))
            #expect(offsets(cloud) == [0, Self.header])
        }
    }

    @Test func aStoreThatStaysSilentIsGivenUp() async throws {
        try await MockCloud.with { cloud in
            let source: any ByteSource = try store(in: cloud, busy: .zero).open("history-1/a")
            _ = try source.next()
            cloud.change { ($0.requests, $0.script) = ([], { _, reply, _ in reply.delivery = .silentAfter(bytes: 1) }) }
            let error: OperationError? = #expect(throws: OperationError.self) { try source.next() }
            #expect(error?.description.hasSuffix("the connection is silent for 3 s") == true)
            #expect(offsets(cloud).count == 3)
        }
    }

    /// A task that runs on an event loop can hold the last reference, as the listener for signals in `martletctl` does.
    @Test func aStoreCanEndOnAnEventLoop() async throws {
        try await MockCloud.with { cloud in
            let holder = Mutex<S3Store?>(try store(in: cloud))
            weak let ended = holder.withLock { $0 }
            #expect(try holder.withLock { try $0?.list().count } == 1)
            try await MultiThreadedEventLoopGroup.singleton.next().submit { holder.withLock { $0 = nil } }.get()
            #expect(ended == nil)
        }
    }

    @Test func theAuthoritiesAreThoseOfTheOtherClients() async throws {
        try await withDirectory { directory in
            for name in ["own", "other", "empty"] {
                try FileManager.default.createDirectory(
                    atPath: "\(directory)/\(name)", withIntermediateDirectories: false)
            }
            guard let own = try await TestAuthority.make(in: directory + "/own", for: "TLS with S3"),
                let other = try await TestAuthority.make(in: directory + "/other", name: "other", for: "TLS with S3")
            else { return }
            try await MockCloud.with(pair: own.issue("store", commonName: "store")) { cloud throws in
                func list(_ variables: [String: String]) throws -> [String] {
                    let none: [String: String] = [
                        "SSL_CERT_FILE": "/nonexistent", "SSL_CERT_DIR": directory + "/empty",
                    ]
                    return try cloud.store(.webIdentity, none.merging(variables) { $1 }, timeouts: .brief).list()
                }
                #expect(try list(["SSL_CERT_FILE": own.certificate]).isEmpty)
                // Its files have no names by hashes, as in Red Hat's layout.
                #expect(try list(["SSL_CERT_DIR": directory + "/own"]).isEmpty)
                #expect(try list(["AWS_CA_BUNDLE": own.certificate, "SSL_CERT_FILE": other.certificate]).isEmpty)
                cloud.change { $0.requests = [] }
                #expect(throws: OperationError.self) { try list(["SSL_CERT_FILE": other.certificate]) }
                #expect(throws: OperationError.self) {
                    try list(["AWS_CA_BUNDLE": other.certificate, "SSL_CERT_FILE": own.certificate])
                }
                #expect(#expect(throws: OperationError.self) { try list([:]) }?.description.contains("no CAs") == true)
                #expect(cloud.state.requests.isEmpty)
            }
        }
    }
}
