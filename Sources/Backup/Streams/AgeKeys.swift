internal import Base
internal import Crypto

/// An X25519 public key of the encryption tool age (c2sp.org/age), for which files can be encrypted.
package struct AgeRecipient: Sendable {
    let bytes: [UInt8]

    package var fingerprint: String { Hexadecimal.text(bytes) }

    /// Parses a recipient such as `age1…`. Errors do not quote the text, which may be a private key.
    package init(_ text: String) throws {
        guard !text.uppercased().contains(AgeIdentity.prefix) else {
            throw MalformedBytes("that is a private key; `age-keygen -y` prints its recipient")
        }
        guard let bytes = Bech32.decode(text, prefix: "age"), bytes.count == 32 else {
            throw MalformedBytes("a recipient is `age1` and 58 more characters; other types of keys are not supported")
        }
        self.bytes = bytes
        // Encrypting a dummy key shows whether this public key is usable. A curve point of low order fails, because it
        // gives no shared secret.
        guard (try? AgeHeader.stanza(SymmetricKey(size: .bits128), for: self)) != nil else {
            throw MalformedBytes("the recipient is no usable key")
        }
    }
}

/// An X25519 private key of the encryption tool age, which decrypts files.
package struct AgeIdentity: Sendable {
    fileprivate static let prefix: String = "AGE-SECRET-KEY-"

    let bytes: [UInt8]

    /// Parses the private keys in a file that `age-keygen` has written.
    package static func all(in text: [UInt8]) throws -> [AgeIdentity] {
        var found: [AgeIdentity] = []
        let lines: [Substring] = String(decoding: text, as: UTF8.self)
            .split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
        for (number, line) in zip(1..., lines) {
            let word: String = line.filter { !$0.isWhitespace && $0 != "\u{FEFF}" }.description
            if word.isEmpty || word.hasPrefix("#") { continue }
            guard let bytes = Bech32.decode(word, prefix: prefix), bytes.count == 32 else {
                throw MalformedBytes(
                    "line \(number) is no key that begins with \(prefix)1; other types of keys, and files with a "
                        + "passphrase, are not supported")
            }
            found.append(AgeIdentity(bytes: bytes))
        }
        guard !found.isEmpty else { throw MalformedBytes("there is no key in it") }
        return found
    }
}

/// Decodes Bech32 (BIP 173), the text encoding of age's keys, without the standard's limit on the length.
private enum Bech32 {
    private static let alphabet: [UInt8] = Array("qpzry9x8gf2tvdw0s3jn54khce6mua7l".utf8)
    private static let generators: [UInt32] = [0x3B6A_57B2, 0x2650_8E6D, 0x1EA1_19FA, 0x3D42_33DD, 0x2A14_62B3]
    private static let checksumLength: Int = 6

    static func decode(_ text: String, prefix: String) -> [UInt8]? {
        guard text.utf8.starts(with: (prefix + "1").utf8), text.allSatisfy(\.isASCII),
            text == text.lowercased() || text == text.uppercased()
        else { return nil }
        let name: [UInt8] = Array(prefix.lowercased().utf8)
        var groups: [UInt8] = []
        for letter in text.lowercased().utf8.dropFirst(name.count + 1) {
            guard let value = alphabet.firstIndex(of: letter) else { return nil }
            groups.append(UInt8(value))
        }
        guard remainder(name.map { $0 >> 5 } + [0] + name.map { $0 & 31 } + groups) == 1 else { return nil }
        var bytes: [UInt8] = []
        var held: UInt32 = 0
        var bits = 0
        for group in groups.dropLast(checksumLength) {
            held = held << 5 | UInt32(group)
            bits += 5
            guard bits >= 8 else { continue }
            bits -= 8
            bytes.append(UInt8(held >> bits))
            held &= 1 << bits - 1
        }
        return bits < 5 && held == 0 ? bytes : nil
    }

    private static func remainder(_ groups: [UInt8]) -> UInt32 {
        groups.reduce(1) { sum, group in
            generators.indices.filter { sum >> (25 + $0) & 1 == 1 }
                .reduce((sum & 0x1FF_FFFF) << 5 ^ UInt32(group)) { $0 ^ generators[$1] }
        }
    }
}
