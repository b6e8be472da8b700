internal import Crypto

/// Verifies a snapshot as it is streamed: its last 32 bytes must be the SHA-256 of the bytes before them. Call `update`
/// for each piece, and then `verify`.
package struct SnapshotDigest {
    package private(set) var byteCount: Int64 = 0
    private var hash: SHA256 = SHA256()
    private var tail: [UInt8] = []

    package init() {}

    package mutating func update(_ bytes: [UInt8]) {
        byteCount += Int64(bytes.count)
        let length: Int = SHA256.byteCount
        guard bytes.count >= length else {
            tail += bytes
            hash.update(data: tail.dropLast(length))
            return tail = tail.suffix(length)
        }
        hash.update(data: tail)
        hash.update(data: bytes.dropLast(length))
        tail = bytes.suffix(length)
    }

    package func verify() throws {
        guard Array(hash.finalize()) == tail else {
            throw OperationError("the sha256 checksum of the snapshot differs, or is missing [bytes: \(byteCount)]")
        }
    }
}
