internal import Base
internal import Crypto

/// Splits the payload of an age file into chunks. Each chunk's nonce authenticates its position, and whether it is the
/// last chunk.
private struct AgePayload {
    static let chunkBytes: Int = 64 << 10
    static let tagBytes: Int = 16
    static let saltBytes: Int = 16

    let key: SymmetricKey
    private(set) var chunks: UInt64 = 0
    private(set) var hasEnded: Bool = false

    init(_ fileKey: SymmetricKey, salt: [UInt8]) { key = AgeHeader.derive(fileKey, salt: salt, "payload") }

    /// Reads the next chunk of `input`, and returns it with its nonce.
    mutating func next(_ count: Int, of input: BufferedSource) throws -> (bytes: [UInt8], nonce: [UInt8]) {
        let bytes: [UInt8] = try input.take(count)
        hasEnded = try input.peek(1).isEmpty
        defer { chunks += 1 }
        return (bytes, [0, 0, 0] + chunks.bigEndianBytes + [hasEnded ? 1 : 0])
    }
}

/// A source that encrypts another source's bytes into an age file as they are read.
package final class AgeEncryption: ByteSource {
    private let input: BufferedSource
    private var header: [UInt8]?
    private var payload: AgePayload

    package init(_ source: any ByteSource, for recipients: [AgeRecipient]) throws {
        precondition(!recipients.isEmpty, "nobody could read it")
        input = BufferedSource(source)
        let key: SymmetricKey = SymmetricKey(size: .bits128)
        // Swift's default random number generator is cryptographically secure, so it can supply the salt.
        let salt: [UInt8] = (0..<AgePayload.saltBytes).map { _ in .random(in: 0 ... .max) }
        header = try AgeHeader.encode(key, for: recipients) + salt
        payload = AgePayload(key, salt: salt)
    }

    /// Whether a file of `size` bytes can be the encryption of `plainBytes` bytes, for any number of recipients.
    package static func fits(_ size: Int64, plainBytes: Int64) -> Bool {
        let frameBytes: Int64 = 70
        let stanzaBytes: Int64 = 98
        let chunks: Int64 = max(1, (plainBytes + Int64(AgePayload.chunkBytes) - 1) / Int64(AgePayload.chunkBytes))
        let stanzas: Int64 =
            size - plainBytes - chunks * Int64(AgePayload.tagBytes) - Int64(AgePayload.saltBytes) - frameBytes
        return stanzas > 0 && stanzas % stanzaBytes == 0
    }

    package func next() throws -> [UInt8] {
        if let header = header.take() { return header }
        if payload.hasEnded { return [] }
        let (bytes, nonce): ([UInt8], [UInt8]) = try payload.next(AgePayload.chunkBytes, of: input)
        return try AgeHeader.seal(bytes, payload.key, nonce: nonce)
    }
}

/// A source that decrypts an age file as it is read. It returns no byte before that byte has been authenticated.
package final class AgeDecryption: ByteSource {
    private let input: BufferedSource
    private var payload: AgePayload

    /// Reads the file's header, and unwraps the file's key with one of `identities`.
    /// - Throws: `MalformedBytes` if the header is damaged, or if none of the keys fits.
    package init(_ source: any ByteSource, with identities: [AgeIdentity]) throws {
        guard !identities.isEmpty else { throw MalformedBytes("it is encrypted: name its key's file with --identity") }
        input = BufferedSource(source)
        let key: SymmetricKey = try AgeHeader.decode(input, with: identities)
        payload = AgePayload(key, salt: try input.take(AgePayload.saltBytes))
    }

    package func next() throws -> [UInt8] {
        if payload.hasEnded { return [] }
        let (sealed, nonce): ([UInt8], [UInt8]) = try payload.next(
            AgePayload.chunkBytes + AgePayload.tagBytes, of: input)
        guard let bytes = AgeHeader.open(sealed, payload.key, nonce: nonce), !bytes.isEmpty || payload.chunks == 1
        else { throw MalformedBytes("its encrypted content has been changed, or is cut short") }
        return bytes
    }
}
