import Base
import MartletProxy
import MartletTLS
import NIOPosix
import TestSupport
import Testing

/// Which of the endpoints that it has found in DNS a gateway takes.
@Suite(.needsOwnProcess) struct GatewayTargetTests {
    private func isVerified(port: Int, _ files: TLSFiles, scheme: String = "https") async throws -> Bool {
        let tls = try client(files.settings { ($0.certificateFile, $0.keyFile) = ("", "") })
        let target = TCPGateway.Target(try ServerURL("\(scheme)://127.0.0.1:\(port)"))
        return (try? await target.verify(by: tls, on: MultiThreadedEventLoopGroup.singleton.next())) != nil
    }

    /// The gateway has no certificate of its own, so such a member refuses it.
    @Test(arguments: [TLSProtocol.tls12, .tls13])
    func aMemberThatWantsAClientCertificateIsTaken(_ version: TLSProtocol) async throws {
        try await TLSFiles.with("a gateway's endpoints") { files in
            let server = try await echoServer(files.settings { $0.maximumVersion = version })
            // Before TLS 1.3 the refusal ends the handshake, so nothing is proved.
            #expect(try await isVerified(port: server.port, files) == (version == .tls13))
            #expect(try await !isVerified(port: server.port, files, scheme: "http"))
            await server.close()
            #expect(try await !isVerified(port: server.port, files))
        }
    }

    /// A refusal quotes the certificate's names, which its holder chooses.
    @Test(arguments: ["member", "CERTIFICATE_REQUIRED", "remote error: tls: certificate required"])
    func aWrongCertificateIsRefusedWhateverItsName(_ name: String) async throws {
        try await TLSFiles.with("a gateway's endpoints") { files in
            let other = try #require(try await TestAuthority.make(in: files.directory, name: "other", for: ""))
            let foreign = try await other.issue("foreign", commonName: name)
            let misplaced = try await files.authority.issue("misplaced", commonName: name, names: ["DNS:elsewhere"])
            for pair in [foreign, misplaced] {
                let server = try await echoServer(files.settings(pair))
                #expect(try await !isVerified(port: server.port, files), "\(pair.certificate)")
                await server.close()
            }
        }
    }
}
