import Foundation
import MartletClient
import MartletEtcdProto
import MartletHTTP2
import NIOCore
import NIOPosix
import TestSupport
import Testing

/// Which answers of a server make the client send a change again, and what it then says of the outcome.
@Suite(.needsOwnProcess) struct AnswerTests {
    private struct Script {
        /// The answer to the first call. Later calls succeed.
        var error = EtcdError.timeout
        /// Whether a part of a message is sent before it.
        var isCut = false
        var calls = 0
    }

    private final class ScriptedService: GRPCService {
        private let script: Locked<Script>
        private var afterPiece: EtcdError?

        init(_ script: Locked<Script>) { self.script = script }

        func resolve(_ path: [UInt8]) -> MethodResolution {
            path.elementsEqual("/etcdserverpb.KV/Put".utf8) ? .unary(0) : .unknownMethod
        }

        func receive(_ calls: inout [UnaryCall], on connection: ServerConnection) {
            for call in calls {
                let now = script.change { script in
                    script.calls += 1
                    return script
                }
                if now.calls > 1 {
                    connection.respond(call.stream, message: [])
                } else if now.isCut {
                    // Alone, these bytes are a valid response with a header.
                    connection.send(call.stream, piece: [0x0A, 0], left: 2)
                    afterPiece = now.error
                } else {
                    connection.fail(call.stream, code: now.error.code.rawValue, message: now.error.message)
                }
            }
        }

        func drained(_ stream: StreamID, on connection: ServerConnection) {
            guard let error = afterPiece.take() else { return }
            connection.fail(stream, code: error.code.rawValue, message: error.message)
            connection.flush()
        }

        func connectionOpened(_ connection: ServerConnection) {}
        func connectionClosed(_ connection: ServerConnection) {}
        func cancelled(_ stream: StreamID, on connection: ServerConnection) {}
    }

    private enum Outcome { case repeated, refused, unknown }

    /// - Parameter body: gets a function that makes a put whose first attempt gets an error.
    private func withServer(isCut: Bool = false, _ body: ((EtcdError) async -> Outcome) async -> Void) async throws {
        let script = Locked(Script())
        let server = GRPCServer(group: MultiThreadedEventLoopGroup.singleton) { _ in ScriptedService(script) }
        let port = try #require(try await server.bind(host: "127.0.0.1", port: 0).get().localAddress?.port)
        try await withClient(.init(endpoints: ["127.0.0.1:\(port)"])) { client in
            await body { error in
                script.change { $0 = Script(error: error, isCut: isCut) }
                do { try await client.put("k", "v") } catch {
                    #expect(script.value.calls == 1)
                    return (error as? ClientError)?.isOutcomeUnknown == false ? .refused : .unknown
                }
                #expect(script.value.calls == 2)
                return .repeated
            }
        }
        await server.shutdown(drain: .zero)
    }

    /// The error as it is sent, with a word in the place of each `*`.
    private static func sent(_ error: EtcdError) -> EtcdError {
        EtcdError(error.code, error.message.replacing("*", with: "(7)"))
    }

    private static let all = (EtcdError.refusals + EtcdError.uncertainties + EtcdError.variants.map(\.sent)).map(sent)

    @Test func aRefusalCountsWithItsOwnCodeAndWithUnknown() async throws {
        let repeated: [EtcdError] = [
            .tooManyRequests, .noLeader, .notSupportedForLearner, .retryElsewhere, .notCapable, .proposalDropped,
            .oldAuthRevision, .memberMayNeedClearPassword,
        ]
        let forms = EtcdError.refusals.map { (sent: $0, meant: $0) } + EtcdError.variants
        try await withServer { put in
            for (form, meant) in forms where EtcdError.refusals.contains(meant) && meant != .anyRequestTooLarge {
                for error in [Self.sent(form), EtcdError(.unknown, Self.sent(form).message)] {
                    #expect(await put(error) == (repeated.contains(meant) ? .repeated : .refused), "\(error)")
                }
            }
        }
    }

    @Test func afterAnyOtherAnswerTheOutcomeIsUnknown() async throws {
        var errors = EtcdError.uncertainties.map(Self.sent)
        for error in Self.all {
            errors += [
                .lostResponse(because: error), EtcdError(.aborted, error.message),
                EtcdError(error.code, "martlet: " + error.message), EtcdError(error.code, error.message + " or not"),
            ]
        }
        errors += GRPCCode.all.dropFirst().map { EtcdError($0, "an error of a later release") }
        try await withServer { put in
            for error in errors { #expect(await put(error) == .unknown, "\(error.code): \(error)") }
        }
    }

    /// etcd's proxy has the same words for a response that is too large.
    @Test func aMessageThatIsTooLargeIsARefusalOnlyIfItIsTheRequest() async throws {
        try await withServer { put in
            for (size, outcome) in [(6, .refused), (5_000_000, .unknown)] as [(Int, Outcome)] {
                let text = "grpc: received message larger than max (\(size) vs. 2)"
                #expect(await put(EtcdError(.resourceExhausted, text)) == outcome)
            }
        }
    }

    @Test func aCutResponseIsNoSuccess() async throws {
        try await withServer(isCut: true) { put in
            #expect(await put(.lostResponse(because: .tooManyRequests)) == .unknown)
        }
    }

    @Test func theReasonOfACancelledWatchCountsOnlyAsAWhole() {
        for error in [EtcdError.permissionDenied, .invalidAuthToken, .tooManyRequests] {
            #expect(EtcdError.recognized(cancelReason: error.message) == error)
            #expect(EtcdError.recognized(cancelReason: error.textInGo) == error)
            #expect(EtcdError.recognized(cancelReason: EtcdError.lostResponse(because: error).textInGo) == nil)
        }
    }

    /// The tests above walk through the lists, so every error that a server has a name for must be in one of them.
    @Test func theListsHaveEveryNamedError() throws {
        let sources = PackageFiles.root + "/Sources/"
        var declared = 0
        for path in try FileManager.default.subpathsOfDirectory(atPath: sources) where path.hasSuffix(".swift") {
            let text = try String(contentsOfFile: sources + path, encoding: .utf8)
            guard text.contains("= EtcdError(") else { continue }
            declared += text.matches(of: /static let \w+(: EtcdError)? = EtcdError\(/).count
        }
        // One variant has a name of its own.
        let listed = EtcdError.refusals + EtcdError.uncertainties + [.damagedPageHere]
        #expect(Set(listed).count == listed.count && listed.count == declared)
    }
}
