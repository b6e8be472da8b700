import Foundation
import MartletTLS
import TestSupport
import Testing

/// Keys and names that Go judges differently from the libraries.
@Suite(.needsOwnProcess) struct KeyAndNameTests {
    /// Over TLS 1.2, where such a key can sign.
    @Test(arguments: [(512, false), (1023, false), (1024, true)])
    func shortRSAKeysAreRefused(bits: Int, isServed: Bool) async throws {
        try await TLSFiles.with("short keys") { files in
            let server = try await echoServer(files.settings { $0.maximumVersion = .tls12 })
            let pair = try await files.authority.issue("short", commonName: "alice", key: "rsa:\(bits)")
            #expect(((try? client(files.settings(pair))) != nil) == isServed)
            let command = [
                "s_client", "-connect", "127.0.0.1:\(server.port)", "-cipher", "DEFAULT:@SECLEVEL=0", "-quiet", "-cert",
                pair.certificate, "-key", pair.key,
            ]
            _ = try await Subprocess.run("/usr/bin/openssl", command, input: Array(EchoServer.last.utf8))
            #expect(server.commonNames == (isServed ? ["alice"] : []))
            await server.close()
        }
    }

    @Test func namesAreComparedByBytes() async throws {
        let kelvin = "\u{212A}8s"
        #expect(CertificateNames(dnsNames: ["k8s"]).match("K8s") && !CertificateNames(dnsNames: ["k8s"]).match(kelvin))
        try await TLSFiles.with("names") { files in
            let own = try client(files.settings(try await files.authority.issue("own", commonName: "K8s")))
            for (allowed, answer) in [("K8s", "hello"), (kelvin, nil)] {
                let server = try await echoServer(files.settings { $0.allowedCommonNames = [allowed] })
                #expect((try? await talk(to: server.port, own)) == answer)
                await server.close()
            }
        }
    }

    @Test func anEmptyAllowedNameAdmitsNoNamedCertificate() async throws {
        try await TLSFiles.with("empty names") { files in
            let named = try client(files.settings())
            // openssl leaves out the empty name of the subject `/CN=/O=etcd`.
            let nameless = try client(files.settings(try await files.authority.issue("own", commonName: "/O=etcd")))
            let byName = try await echoServer(files.settings { $0.allowedCommonNames = [""] })
            let byHost = try await echoServer(files.settings { $0.allowedHostNames = [""] })
            #expect(try await talk(to: byName.port, nameless) == "hello")
            #expect(byName.commonNames == [""])
            for (server, client) in [(byName, named), (byHost, named), (byHost, nameless)] {
                #expect((try? await talk(to: server.port, client)) == nil)
            }
            await byName.close()
            await byHost.close()
        }
    }

    @Test(
        arguments: [
            ("db.test", "db.test"), ("db.test.", "db.test"), ("db..", "db"), (".", nil), ("", nil), ("10.0.0.1", nil),
            ("10.0.0.1.", nil), ("[::1]", nil), ("fe80::1%none", nil),
        ] as [(String, String?)])
    func aHandshakeAnnouncesNoAddressAndNoFinalDot(host: String, name: String?) {
        #expect(ClientTLS.serverNameIndication(for: host) == name)
    }

    @Test(arguments: ["ed25519", "P-256", "rsa:2048"], ["ED25519", "RSA", "EC"])
    func aKeyIsReadWhateverItsLabel(key: String, label: String) async throws {
        try await TLSFiles.with("labels of keys") { files in
            let pair = try await files.authority.issue("own", commonName: "alice", key: key)
            try String(contentsOfFile: pair.key, encoding: .utf8).replacing("PRIVATE", with: "\(label) PRIVATE")
                .write(toFile: pair.key, atomically: true, encoding: .utf8)
            let server = try await echoServer(files.settings(pair))
            #expect(try await talk(to: server.port, client(files.settings())) == "hello")
            await server.close()
        }
    }
}
