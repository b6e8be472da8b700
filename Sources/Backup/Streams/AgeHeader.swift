internal import Base
internal import Crypto
internal import FoundationEssentials

/// Encodes and decodes the header of a file that is encrypted with age. The header holds the file's key, wrapped for
/// each recipient. Format: c2sp.org/age.
enum AgeHeader {
    private static let version: String = "age-encryption.org/v1"
    private static let type: String = "X25519"
    private static let byteLimit: Int = 1 << 20
    private static let lineLength: Int = 64
    private static let malformed: MalformedBytes = MalformedBytes("the header of its encryption is damaged")

    static func encode(_ key: SymmetricKey, for recipients: [AgeRecipient]) throws -> [UInt8] {
        let lines: String = "\(version)\n" + (try recipients.map { try stanza(key, for: $0) }).joined() + "---"
        let code = HMAC<SHA256>.authenticationCode(for: Array(lines.utf8), using: derive(key, salt: [], "header"))
        return Array("\(lines) \(text(Array(code)))\n".utf8)
    }

    static func stanza(_ key: SymmetricKey, for recipient: AgeRecipient) throws -> String {
        let ephemeral: Curve25519.KeyAgreement.PrivateKey = .init()
        let share: [UInt8] = Array(ephemeral.publicKey.rawRepresentation)
        let wrapping: SymmetricKey = try wrappingKey(ephemeral, with: recipient.bytes, salt: share + recipient.bytes)
        // SAFETY: the key's bytes are copied inside the closure.
        let body: [UInt8] = try seal(key.withUnsafeBytes(Array.init), wrapping, nonce: Array(repeating: 0, count: 12))
        return "-> \(type) \(text(share))\n\(text(body))\n"
    }

    /// Reads the header from `input`, and verifies its authentication code.
    /// - Returns: the file's key.
    static func decode(_ input: BufferedSource, with identities: [AgeIdentity]) throws -> SymmetricKey {
        var read: [UInt8] = []
        func line() throws -> String {
            let start: Int = read.count
            repeat {
                guard let byte = try input.take(1).first else { throw MalformedBytes.cutShort }
                guard byte == 10 || (32...126).contains(byte), read.count < byteLimit else { throw malformed }
                read.append(byte)
            } while read.last != 10
            return String(decoding: read[start...].dropLast(), as: UTF8.self)
        }
        guard try line() == version else { throw malformed }
        var key: SymmetricKey?
        var next = try line()
        while next.hasPrefix("-> ") {
            var body: [String] = [try line()]
            while body.last?.count == lineLength { body.append(try line()) }
            let words: [Substring] = next.split(separator: " ", omittingEmptySubsequences: false)
            if key == nil, words[1] == type {
                guard words.count == 3 else { throw malformed }
                key = try unwrap(bytes(body.joined()), share: bytes(String(words[2])), with: identities)
            }
            next = try line()
        }
        guard next.hasPrefix("--- ") else { throw malformed }
        let code: [UInt8] = try bytes(String(next.dropFirst(4)))
        guard let key else { throw MalformedBytes("it is encrypted for another key, or its header is damaged") }
        // The authentication code covers the header up to and including the three dashes of its last line.
        let covered: ArraySlice<UInt8> = read.dropLast(next.count - 2)
        guard
            HMAC<SHA256>.isValidAuthenticationCode(
                code, authenticating: covered, using: derive(key, salt: [], "header"))
        else { throw malformed }
        return key
    }

    private static func unwrap(_ body: [UInt8], share: [UInt8], with identities: [AgeIdentity]) throws -> SymmetricKey?
    {
        for identity in identities {
            let own: Curve25519.KeyAgreement.PrivateKey = try .init(rawRepresentation: identity.bytes)
            guard let wrapping = try? wrappingKey(own, with: share, salt: share + own.publicKey.rawRepresentation)
            else { throw malformed }
            if let key = open(body, wrapping, nonce: Array(repeating: 0, count: 12)) { return SymmetricKey(data: key) }
        }
        return nil
    }

    private static func wrappingKey(_ own: Curve25519.KeyAgreement.PrivateKey, with other: [UInt8], salt: [UInt8])
        throws -> SymmetricKey
    {
        let secret: SharedSecret = try own.sharedSecretFromKeyAgreement(with: .init(rawRepresentation: other))
        // SAFETY: the bytes are only read, and only inside the closure.
        guard secret.withUnsafeBytes({ $0.contains { $0 != 0 } }) else { throw malformed }
        return derive(SymmetricKey(data: secret), salt: salt, "\(version)/\(type)")
    }

    static func derive(_ key: SymmetricKey, salt: [UInt8], _ purpose: String) -> SymmetricKey {
        HKDF<SHA256>.deriveKey(inputKeyMaterial: key, salt: salt, info: Array(purpose.utf8), outputByteCount: 32)
    }

    static func seal(_ bytes: [UInt8], _ key: SymmetricKey, nonce: [UInt8]) throws -> [UInt8] {
        Array(try ChaChaPoly.seal(bytes, using: key, nonce: .init(data: nonce)).combined.dropFirst(nonce.count))
    }

    /// Decrypts and authenticates `sealed`. Returns nil if the key is wrong or the bytes have been changed.
    static func open(_ sealed: [UInt8], _ key: SymmetricKey, nonce: [UInt8]) -> [UInt8]? {
        try? Array(ChaChaPoly.open(.init(combined: nonce + sealed), using: key))
    }

    private static func text(_ bytes: [UInt8]) -> String { Data(bytes).base64EncodedString().filter { $0 != "=" } }

    /// Decodes 32 bytes of unpadded Base64, and accepts only their canonical encoding. Ephemeral shares, wrapped keys
    /// and the authentication code all have that size.
    private static func bytes(_ word: String) throws -> [UInt8] {
        guard let data = Data(base64Encoded: word + "="), data.count == 32, text(Array(data)) == word else {
            throw malformed
        }
        return Array(data)
    }
}
