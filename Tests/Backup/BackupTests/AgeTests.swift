import Base
import Foundation
import MartletStreams
import TestSupport
import Testing

/// Bytes in pieces of a given size.
final class Pieces: ByteSource {
    private var rest: ArraySlice<UInt8>
    private let size: Int

    init(_ bytes: [UInt8], size: Int = 70_000) { (rest, self.size) = (bytes[...], size) }

    func next() -> [UInt8] {
        defer { rest = rest.dropFirst(size) }
        return Array(rest.prefix(size))
    }
}

extension ByteSource {
    func all() throws -> [UInt8] { try BufferedSource(self).take(.max) }
}

@Suite(.needsOwnProcess) struct AgeTests {
    private func withKeys(_ body: ([(file: String, recipient: String)], [[AgeIdentity]]) async throws -> Void)
        async throws
    {
        guard has("age") else { return }
        try await withDirectory { directory in
            let keys = [try await newKey(at: directory + "/a"), try await newKey(at: directory + "/b")]
            try await body(keys, keys.map { try AgeIdentity.all(in: Array(contents($0.file))) })
        }
    }

    @Test(arguments: [0, 1, 65_535, 65_536, 65_537, 3 * 65_536]) func ageAndWeReadEachOther(size: Int) async throws {
        let plain = (0..<size).map { UInt8(truncatingIfNeeded: $0 / 7) }
        try await withKeys { keys, identities in
            let ours = try AgeEncryption(Pieces(plain), for: keys.map { try AgeRecipient($0.recipient) }).all()
            let theirs = try await Subprocess.run("/usr/bin/age", keys.flatMap { ["-r", $0.recipient] }, input: plain)
            for (key, identity) in zip(keys, identities) {
                let opened = try await Subprocess.run("/usr/bin/age", ["-d", "-i", key.file], input: ours)
                #expect(opened.status == 0 && opened.output == plain, "\(opened.errorText)")
                #expect(try AgeDecryption(Pieces(theirs.output, size: 999), with: identity).all() == plain)
            }
        }
    }

    @Test func everyChangeIsRefused() async throws {
        try await withKeys { keys, identities in
            var random = SeededGenerator(seed: 46)
            let plain = [UInt8](repeating: 1, count: 2 * 65_536)
            let sealed = try AgeEncryption(Pieces(plain), for: [AgeRecipient(keys[0].recipient)]).all()
            let refusal = #expect(throws: MalformedBytes.self) {
                try AgeDecryption(Pieces(sealed), with: identities[1])
            }
            #expect(refusal?.description.contains("another key") == true)
            var changed = [
                sealed + [0], Array(sealed.dropLast(65_536 + 16)), Array(sealed.dropLast(2 * (65_536 + 16))),
            ]
            // Each byte of the header, and some of the payload.
            for place in Array(0..<200) + (0..<30).map({ _ in random.next(below: sealed.count) }) {
                changed += [Array(sealed[..<place]), sealed]
                changed[changed.count - 1][place] ^= 1 << random.next(below: 8)
            }
            for bytes in changed {
                #expect(throws: MalformedBytes.self) { try AgeDecryption(Pieces(bytes), with: identities[0]).all() }
            }
        }
    }

    @Test func aMistypedKeyIsRefusedAndNeverRepeated() async throws {
        try await withKeys { keys, _ in
            let good = Array(keys[0].recipient)
            for place in good.indices {
                var odd = good
                odd[place] = odd[place] == "q" ? "p" : "q"
                #expect(throws: MalformedBytes.self) { try AgeRecipient(String(odd)) }
                #expect(throws: MalformedBytes.self) { try AgeRecipient(String(good[..<place])) }
            }
            let text = String(decoding: try contents(keys[0].file), as: UTF8.self)
            #expect(try AgeIdentity.all(in: Array(("\u{FEFF}" + text.replacing("\n", with: " \r\n")).utf8)).count == 1)
            let secret = String(try #require(text.split(separator: "\n").last))
            for line in ["backup run \(keys[0].file).b --encrypt-to \(secret)", "backup list b --identity \(secret)"] {
                let result = try await shell("martletctl \(line)")
                #expect(result.status == 128 && !result.errorText.contains(secret.suffix(20)), "\(result.errorText)")
            }
        }
    }
}
