import Crypto
import Foundation
import MartletAuth
import MartletClientAPI
import MartletPlatformLinux
import MartletTLS
import TestSupport
import Testing
import _CryptoExtras

@Suite("Signed tokens", .needsOwnProcess) struct SignedTokensTests {
    private struct KeyPair: Sendable {
        var method: String
        var privateKey: String
        var publicKey: String
    }

    /// PEM around DER.
    private static func pem(_ kind: String, _ bytes: Data) -> String {
        "-----BEGIN \(kind)-----\n\(bytes.base64EncodedString())\n-----END \(kind)-----\n"
    }

    private static let pairs: [KeyPair] = {
        let (p256, p384, p521) = (P256.Signing.PrivateKey(), P384.Signing.PrivateKey(), P521.Signing.PrivateKey())
        let edwards = Curve25519.Signing.PrivateKey()
        let prefixes = ["302e020100300506032b657004220420", "302a300506032b6570032100"].map { text in
            Data(stride(from: 0, to: text.count, by: 2).compactMap { UInt8(text.dropFirst($0).prefix(2), radix: 16) })
        }
        guard let rsa = try? _RSA.Signing.PrivateKey(keySize: .bits2048) else { return [] }
        return [
            KeyPair(
                method: "ES256", privateKey: p256.pemRepresentation, publicKey: p256.publicKey.pemRepresentation),
            KeyPair(
                method: "ES384", privateKey: p384.pemRepresentation, publicKey: p384.publicKey.pemRepresentation),
            KeyPair(
                method: "ES512", privateKey: p521.pemRepresentation, publicKey: p521.publicKey.pemRepresentation),
            KeyPair(
                method: "EdDSA", privateKey: pem("PRIVATE KEY", prefixes[0] + edwards.rawRepresentation),
                publicKey: pem("PUBLIC KEY", prefixes[1] + edwards.publicKey.rawRepresentation)),
        ]
            + ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"].map {
                KeyPair(method: $0, privateKey: rsa.pemRepresentation, publicKey: rsa.publicKey.pemRepresentation)
            }
    }()

    private let now = Date(timeIntervalSince1970: 1_000_000)
    private let identity = ClientIdentity(user: Array("alice".utf8), revision: 42)

    private func tokens(
        _ method: String, privateKey: String? = nil, publicKey: String? = nil
    ) throws(SignatureSetupError) -> SignedTokens {
        try SignedTokens(
            method: method, privateKey: privateKey.map { Data($0.utf8) }, publicKey: publicKey.map { Data($0.utf8) },
            timeToLive: .seconds(60))
    }

    @Test func onlyThePrivateKeyShowsThePasswordOfAToken() throws {
        let pair = try #require(Self.pairs.first)
        let signer = try tokens(pair.method, privateKey: pair.privateKey)
        let hash = Array("$2a$10$abcdefghijklmnopqrstuv".utf8)
        let token = try signer.sign(user: "alice", revision: 42, password: hash, now: now)
        #expect(signer.verify(token, now: now)?.password == hash)
        let elsewhere = try #require(tokens(pair.method, publicKey: pair.publicKey).verify(token, now: now))
        #expect(elsewhere.password == nil && elsewhere.identity == identity)
        // Equal claims would show that two tokens have one password.
        let again = try signer.sign(user: "alice", revision: 42, password: hash, now: now)
        #expect(again.split(separator: ".")[1].sorted() != token.split(separator: ".")[1].sorted())
    }

    @Test func aRevisionCountsOnlyFromThisClusterSinceTheStart() throws {
        let pair = try #require(Self.pairs.first)
        func member(of cluster: String, started: Date, signs: Bool = true) throws -> SignedTokens {
            var tokens = try SignedTokens(
                method: pair.method, privateKey: signs ? Data(pair.privateKey.utf8) : nil,
                publicKey: Data(pair.publicKey.utf8), timeToLive: .seconds(60), started: started)
            tokens.clusterID = cluster
            return tokens
        }
        let token = try member(of: "a", started: now).sign(user: "alice", revision: 42, password: [1], now: now)
        let unknown = ClientIdentity(user: identity.user, revision: ClientIdentity.unknownRevision)
        let rows: [(SignedTokens, ClientCredentials)] = [
            (try member(of: "a", started: now - 1), .boundClaims(identity, password: [1])),
            (try member(of: "a", started: now + 0.01), .boundClaims(unknown, password: [1])),
            (try member(of: "b", started: now - 1), .boundClaims(unknown, password: [1])),
            (try member(of: "a", started: now - 1, signs: false), .claims(identity)),
            (try member(of: "a", started: now + 1, signs: false), .claims(unknown)),
        ]
        for (verifier, expected) in rows { #expect(verifier.verify(token, now: now + 2)?.credentials == expected) }
    }

    @Test(arguments: [UInt64(Int64.max), .max]) func takesTheLargestRevisions(revision: UInt64) throws {
        let signer = try tokens("HS256", privateKey: "secret")
        let token = try signer.sign(user: "alice", revision: revision, password: [], now: now)
        #expect(signer.verify(token, now: now)?.identity.revision == 1 << 63)
    }

    @Test("What is signed with the private key is verified with the public one, by every method")
    func everyMethod() throws {
        #expect(Self.pairs.count == 10)
        for pair in Self.pairs {
            let signer = try tokens(pair.method, privateKey: pair.privateKey, publicKey: pair.publicKey)
            let verifier = try tokens(pair.method, publicKey: pair.publicKey)
            let token = try signer.sign(user: "alice", revision: 42, password: [], now: now)
            for each in [signer, verifier] {
                let verified = try #require(each.verify(token, now: now), "\(pair.method)")
                #expect(verified.identity == identity && verified.expires == now + 60, "\(pair.method)")
            }
            #expect(throws: (any Error).self, "\(pair.method)") {
                try verifier.sign(user: "alice", revision: 42, password: [])
            }
            // Another user, signed by nobody.
            let parts = token.split(separator: ".")
            let claims = Data(#"{"username":"root","revision":42,"exp":9999999999}"#.utf8).base64EncodedString()
                .replacingOccurrences(of: "=", with: "")
            #expect(verifier.verify("\(parts[0]).\(claims).\(parts[2])", now: now) == nil, "\(pair.method)")
        }
    }

    /// etcd's own tests, and who follows them, give the server's certificate.
    @Test("A key may stand among other text")
    func surroundedKeys() throws {
        let before = "Bag Attributes\n-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n"
        for pair in Self.pairs {
            let signer = try tokens(pair.method, privateKey: before + pair.privateKey + "\n\nremark")
            let token = try signer.sign(user: "alice", revision: 42, password: [], now: now)
            let verifier = try tokens(pair.method, publicKey: before + pair.publicKey)
            #expect(verifier.verify(token, now: now)?.identity == identity)
        }
    }

    @Test("PSS takes a salt of any length, and nothing that was changed", arguments: [2048, 2056, 3072])
    func salts(bits: Int) async throws {
        let directory = try PackageFiles.temporaryDirectory("salts")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let key = try _RSA.Signing.PrivateKey(keySize: .init(bitCount: bits))
        try key.pemRepresentation.write(toFile: directory + "/key", atomically: true, encoding: .utf8)
        for (size, salt) in [(256, "max"), (256, "0"), (384, "17"), (512, "max")] {
            let scheme = try tokens("PS\(size)", privateKey: key.pemRepresentation)
            let signed = try scheme.sign(user: "alice", revision: 42, password: [], now: now).split(separator: ".")
                .dropLast()
                .joined(separator: ".")
            let options = ["rsa_padding_mode:pss", "rsa_pss_saltlen:\(salt)"].flatMap { ["-sigopt", $0] }
            let signature = try await Subprocess.run(
                "/usr/bin/openssl", ["dgst", "-sha\(size)", "-sign", directory + "/key"] + options,
                input: Array(signed.utf8)
            ).output
            func user(_ signed: String, _ signature: [UInt8]) -> ClientIdentity? {
                let text = Data(signature).base64EncodedString().replacing("+", with: "-").replacing("/", with: "_")
                return scheme.verify("\(signed).\(text.replacing("=", with: ""))", now: now)?.identity
            }
            #expect(user(signed, signature) == identity, "\(size) \(salt)")
            let other = try scheme.sign(user: "root", revision: 42, password: [], now: now).split(separator: ".")
                .dropLast()
            #expect(user(other.joined(separator: "."), signature) == nil)
            var changed = signature
            changed[signature.count / 2] ^= 1
            let fills = [0, 255].map { [UInt8](repeating: $0, count: signature.count) }
            for bad in [changed, [0] + signature, Array(signature.dropLast()), []] + fills {
                #expect(user(signed, bad) == nil)
            }
        }
    }

    @Test("The public key may be in a certificate")
    func certificate() throws {
        let made = try SelfSignedCertificate.make(
            hosts: ["localhost"], years: 1, now: 1_000_000, entropy: LinuxEntropy())
        let signer = try tokens("ES256", privateKey: made.key, publicKey: made.certificate)
        let token = try signer.sign(user: "alice", revision: 42, password: [], now: now)
        #expect(try tokens("ES256", publicKey: made.certificate).verify(token, now: now)?.identity == identity)
        #expect(throws: SignatureSetupError.self) { try tokens("RS256", publicKey: made.certificate) }
    }

    @Test("A token counts until it expires, and with its own method and secret only")
    func secrets() throws {
        for method in ["HS256", "HS384", "HS512"] {
            let signer = try tokens(method, privateKey: "secret")
            let token = try signer.sign(user: "alice", revision: 42, password: [], now: now)
            #expect(signer.verify(token, now: now + 59)?.identity == identity)
            #expect(signer.verify(token, now: now + 60) == nil)
            #expect(try tokens(method, privateKey: "other").verify(token, now: now) == nil)
        }
        let token = try tokens("HS256", privateKey: "secret").sign(user: "alice", revision: 42, password: [], now: now)
        #expect(try tokens("HS512", privateKey: "secret").verify(token, now: now) == nil)
    }

    @Test("A token in the form in which etcd writes it is verified")
    func formOfEtcd() throws {
        // HS256 with the secret "secret": {"exp":4102444800,"revision":8,"username":"root"}.
        let token =
            "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9."
            + "eyJleHAiOjQxMDI0NDQ4MDAsInJldmlzaW9uIjo4LCJ1c2VybmFtZSI6InJvb3QifQ."
        let key = SymmetricKey(data: Data("secret".utf8))
        let code = Data(HMAC<SHA256>.authenticationCode(for: Data(token.dropLast().utf8), using: key))
        let signature = code.base64EncodedString().replacingOccurrences(of: "+", with: "-")
            .replacingOccurrences(of: "/", with: "_").replacingOccurrences(of: "=", with: "")
        let verified = try tokens("HS256", privateKey: "secret").verify(token + signature, now: now)
        #expect(verified?.credentials == .claims(ClientIdentity(user: Array("root".utf8), revision: 8)))
    }

    @Test(
        "Text that is no token is refused",
        arguments: ["", ".", "..", "a.b", "a.b.c", "eyJhbGciOiJub25lIn0.e30.", "ünïcode.x.y"]) func noToken(
            text: String
        )
        throws
    {
        #expect(try tokens("HS256", privateKey: "secret").verify(text, now: now) == nil)
    }

    @Test("Keys that do not fit are refused at the start")
    func keys() throws {
        let pair = Self.pairs[0]
        #expect(throws: SignatureSetupError.self) { try tokens("none", privateKey: "secret") }
        #expect(throws: SignatureSetupError.self) { try tokens("HS256") }
        #expect(throws: SignatureSetupError.self) { try tokens("ES256") }
        #expect(throws: SignatureSetupError.self) { try tokens("RS256", privateKey: pair.privateKey) }
        #expect(throws: SignatureSetupError.self) { try tokens("ES384", publicKey: pair.publicKey) }
        let other = P256.Signing.PrivateKey().publicKey.pemRepresentation
        #expect(throws: SignatureSetupError.self) {
            try tokens("ES256", privateKey: pair.privateKey, publicKey: other)
        }
    }
}
