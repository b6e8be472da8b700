import Base
import Foundation
import Logging
import MartletPlatformLinux
import MartletTLS
import Synchronization
import TestSupport
import Testing

/// Which chains a file of trusted authorities admits. The verdicts are those of Go's `crypto/x509`.
@Suite(.serialized, .needsOwnProcess) struct AuthorityTests {
    private static let certificates = #"""
        CA='basicConstraints=critical,CA:TRUE\n'
        LEAF='subjectAltName=IP:127.0.0.1\nextendedKeyUsage=serverAuth,clientAuth\n'
        cert() {  # FILE ISSUER EXTENSIONS [DAYS] [NAME]
            [ -f $1.key ] || openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 > $1.key
            printf "$3" > ext
            if [ $1 = $2 ]; then by="-key $1.key"; else by="-CA $2.pem -CAkey $2.key"; fi
            openssl req -new -key $1.key -subj /CN=${5:-$1} |
                openssl x509 -req $by -days ${4:-30} $SIGNING -extfile ext -out $1.pem
        }
        cert root root "$CA"; cert middle root "$CA" 2; cert sibling root "$CA"; cert lower middle "$CA"
        cert forged forged "$CA" 30 middle; cert expired root "$CA" -1
        cp root.key former.key; cert former former "$CA" -1 root
        cert mail root "${CA}extendedKeyUsage=emailProtection\n"
        cert named root "${CA}nameConstraints=critical,permitted;DNS:example.org\n"
        cert leaf root "$LEAF"; cert denied root 'basicConstraints=CA:FALSE\n'
        for issuer in root middle sibling lower forged expired mail leaf denied; do
            cert of-$issuer $issuer "$LEAF"
        done
        cert of-named named 'subjectAltName=IP:127.0.0.1,DNS:example.net\n'
        cert late middle "$LEAF" -1; cert deep of-middle "$LEAF"; cert own own "$LEAF"; cert of-own own "$LEAF"
        NOID='authorityKeyIdentifier=none\nsubjectKeyIdentifier=none\n'
        cert alone alone "$LEAF${NOID}basicConstraints=CA:FALSE\nkeyUsage=digitalSignature,keyEncipherment\n"
        cert namesake root "$LEAF$NOID" 30 root; cert impostor impostor "$LEAF$NOID" 30 root
        cert local local "${CA}nameConstraints=critical,permitted;IP:127.0.0.0/255.0.0.0\n"
        cert remote remote "${CA}nameConstraints=critical,permitted;IP:10.0.0.0/255.0.0.0\n"
        cert barred barred "${CA}nameConstraints=critical,excluded;IP:127.0.0.0/255.0.0.0\n"
        cert but but "${CA}nameConstraints=critical,excluded;DNS:a.example.org,excluded;URI:example.net\n"
        cert short short 'basicConstraints=CA:TRUE,pathlen:0\n'; cert below short "$CA"
        cert post post "${CA}extendedKeyUsage=emailProtection\n"; cert lists lists "${CA}keyUsage=cRLSign\n"
        cert odd root "${CA}1.2.3.4=critical,DER:0500\n"
        openssl genpkey -algorithm RSA > rsa.key; cert rsa rsa "$CA"
        openssl genpkey -algorithm ed25519 > ed.key; cert ed ed "$CA"
        openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-521 > wide.key; cert wide wide "$CA"
        for issuer in local remote barred but short below post lists odd rsa ed wide; do cert of-$issuer $issuer "$LEAF"; done
        named() { cert $1 $2 "subjectAltName=IP:127.0.0.1,$3\n"; }
        named inside named DNS:A.Example.org; named alike named DNS:notexample.org; named star but 'DNS:*.example.org'
        named other but DNS:b.example.org,URI:spiffe://example.org/a; named uri but URI:spiffe://u@a.example.net:1/b
        cert strange root "${LEAF}1.2.3.4=critical,DER:0500\n"; cert noted root "${LEAF}1.2.3.4=DER:0500\n"
        cert any root 'subjectAltName=IP:127.0.0.1\nextendedKeyUsage=anyExtendedKeyUsage\n'
        cert code root 'subjectAltName=IP:127.0.0.1\nextendedKeyUsage=codeSigning\n'
        SIGNING='-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest'; cert pss rsa "$LEAF"
        SIGNING=-sha512; cert sha512 root "$LEAF"; SIGNING=-sha1; cert sha1 rsa "$LEAF"
        """#

    private static let chains: [(trusted: String, shown: String, isAccepted: Bool)] = [
        ("middle", "of-middle", true), ("middle", "of-middle middle", true), ("middle", "of-middle middle root", true),
        ("middle", "of-lower lower", true), ("middle root", "of-middle", true), ("middle former", "of-middle", true),
        ("former root", "of-root", true), ("root former", "of-root", true), ("root", "of-middle middle", true),
        ("sibling middle", "of-middle", true), ("expired middle", "of-middle", true),
        ("middle", "of-root root", false), ("middle", "of-sibling sibling root", false), ("middle", "of-lower", false),
        ("middle", "of-forged forged", false), ("middle", "late", false), ("expired", "of-expired", false),
        ("former", "of-root", false), ("mail", "of-mail", false), ("named", "of-named", false),
        ("leaf", "of-leaf", false), ("denied", "of-denied", false), ("root", "of-leaf leaf", false),
        ("leaf root", "of-leaf", false), ("denied root", "of-denied", false), ("of-middle middle", "deep", false),
        ("mail root", "of-mail", false), ("of-middle middle", "of-middle", true), ("own", "own", true),
        ("own", "of-own", false), ("alone", "alone", true), ("root", "alone", false), ("leaf", "leaf", true),
        ("root", "namesake", true), ("root", "impostor", false), ("local", "of-local", true),
        ("remote", "of-remote", false), ("barred", "of-barred", false), ("but", "of-but", true),
        ("named", "inside", true), ("root", "inside named", true), ("root", "alike named", false),
        ("but", "star", false),
        ("but", "other", true), ("but", "uri", false), ("short", "of-short", true), ("short", "of-below below", false),
        ("below", "of-below", true), ("post", "of-post", false), ("lists", "of-lists", false),
        ("root", "of-odd odd", false), ("root", "strange", false), ("root", "noted", true), ("root", "any", true),
        ("root", "code", false), ("rsa", "of-rsa", true), ("rsa", "pss", true), ("rsa", "sha1", false),
        ("root", "sha512", true), ("ed", "of-ed", true), ("wide", "of-wide", true),
        ("root", "of-lower sibling middle lower", true),
    ]

    private func withCertificates(_ body: (TLSFiles) async throws -> Void) async throws {
        try await TLSFiles.with("chains of certificates") { files in
            let made = try await Subprocess.run("/bin/sh", ["-ec", "cd \"$0\"\n" + Self.certificates, files.directory])
            try #require(made.status == 0, "\(made.errorText)")
            try await body(files)
        }
    }

    private func joined(_ names: String, _ files: TLSFiles) throws -> String {
        let path = "\(files.directory)/\(names).bundle"
        try names.split(separator: " ").map {
            try String(contentsOfFile: "\(files.directory)/\($0).pem", encoding: .utf8)
        }
        .joined().write(toFile: path, atomically: false, encoding: .utf8)
        return path
    }

    private func pair(_ names: String, _ files: TLSFiles) throws -> TestAuthority.KeyPair {
        .init(certificate: try joined(names, files), key: "\(files.directory)/\(names.prefix { $0 != " " }).key")
    }

    @Test func aChainEndsAtAnyValidAuthority() async throws {
        try await withCertificates { files in
            for (trusted, shown, isAccepted) in Self.chains {
                let verifier = files.settings(authority: try joined(trusted, files))
                let prover = files.settings(try pair(shown, files))
                for (serving, dialing) in [(verifier, prover), (prover, verifier)] {
                    let (server, client) = (try await echoServer(serving), try client(dialing))
                    let answer = try? await talk(to: server.port, client)
                    #expect((answer == "hello") == isAccepted, "\(shown) under \(trusted), \(serving == verifier)")
                    await server.close()
                }
            }
        }
    }

    @Test func aRefusalNamesSubjectIssuerAndReason() async throws {
        try await withCertificates { files in
            let server = try await echoServer(files.settings(try pair("late", files)))
            let error = await #expect(throws: TLSHandshakeError.self) {
                try await talk(to: server.port, client(files.settings(authority: joined("middle", files))))
            }
            #expect(error?.description.hasSuffix(#"not yet valid (subject "CN=late", issuer "CN=middle")"#) == true)
            await server.close()
        }
    }

    private final class Days: Sendable {
        let passed = Mutex(0)
        func now() -> Int { certificateTime() + passed.withLock { $0 } * 86_400 }
    }

    @Test func anIntermediateAuthorityExpiresInARunningProcess() async throws {
        try await withCertificates { files in
            let days = Days()
            let settings = files.settings(try pair("of-middle", files), authority: try joined("middle", files))
            let server = try await EchoServer(
                ServerTLS(
                    settings, offering: [], disk: LinuxDisk(), logger: .silent,
                    now: { days.now() }))
            let dialer = try ClientTLS(settings, disk: LinuxDisk(), logger: .silent, now: { days.now() })
            let (otherServer, otherDialer) = (try await echoServer(settings), try client(settings))
            // The change must not depend on files that are being replaced.
            try FileManager.default.removeItem(atPath: settings.keyFile)
            for (day, expected) in [(0, "hello"), (3, nil), (1, "hello")] {
                days.passed.withLock { $0 = day }
                #expect((try? await talk(to: server.port, otherDialer)) == expected, "day \(day)")
                #expect((try? await talk(to: otherServer.port, dialer)) == expected, "day \(day)")
            }
            await server.close()
            await otherServer.close()
        }
    }

    /// The text with other line lengths, empty lines, white space, and remarks around its blocks.
    private func scattered(_ text: String, _ random: inout SeededGenerator) -> String {
        var result = "Bag Attributes\n"
        for line in text.split(separator: "\n") {
            let end = ["\n", "\r\n", " \t\n", "\n\n"].randomElement(using: &random) ?? "\n"
            if line.hasPrefix("-----") {
                result += "\n" + line + end + (line.hasPrefix("-----END") ? "subject=/CN=x\n" : "")
            } else {
                for character in line { result += "\(character)" + (random.next() % 50 == 0 ? end + " " : "") }
            }
        }
        return result
    }

    @Test func theLayoutOfPEMDoesNotMatter() async throws {
        try await TLSFiles.with("untidy files") { files in
            var random = SeededGenerator(seed: 1)
            for path in [files.authority.certificate, files.server.certificate, files.server.key] {
                let text = try String(contentsOfFile: path, encoding: .utf8)
                for _ in 0..<50 {
                    #expect(PEMBlocks.all(in: Array(scattered(text + text, &random).utf8)) == [text, text])
                }
                let encrypted =
                    "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n\nAAAA\n-----END RSA PRIVATE KEY-----\n"
                try (scattered(text, &random) + encrypted).write(toFile: path, atomically: false, encoding: .utf8)
            }
            let server = try await echoServer(files.settings())
            #expect(try await talk(to: server.port, client(files.settings())) == "hello")
            await server.close()

            let text = try String(contentsOfFile: files.server.certificate, encoding: .utf8)
            try (text + text.prefix(200)).write(toFile: files.server.certificate, atomically: false, encoding: .utf8)
            #expect(throws: TLSSetupError.self) { try client(files.settings()) }
        }
    }
}
