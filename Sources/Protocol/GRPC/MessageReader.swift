/// Assembles one message from the payloads of DATA frames.
///
/// A gRPC message is a prefix of five bytes (compressed flag, length as 32-bit big-endian) and the bytes themselves;
/// see <https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md>.
public struct MessageReader {
    /// The size of the prefix of each message.
    @inlinable public static var prefixBytes: Int { 5 }
    /// In a client, a message's buffer grows to at most this multiple of the bytes received. The factor is large
    /// because each growth copies the message so far.
    @inlinable static var growth: Int { 8 }

    @usableFromInline var prefix: UInt64 = 0
    @usableFromInline var prefixCount: Int = 0
    /// The message length that gRPC's 5-byte prefix announces, or 0 until the prefix is complete.
    public var length: Int = 0
    /// The part of the message received so far.
    public var bytes: [UInt8] = []
    /// True if bytes were received after the end of the message.
    public var hasSurplus: Bool = false
    /// The buffer size that the server's memory limits allow for this message, or nil in a client. If more bytes
    /// arrive, the buffer grows to only 1.25 times their number.
    public var allowance: Int?

    /// Creates a reader that has received nothing.
    @inlinable public init() {}

    /// The first byte of gRPC's message prefix: 0 for an uncompressed message, 1 for a compressed one. Other values are
    /// invalid.
    @inlinable public var format: UInt8 { UInt8(truncatingIfNeeded: prefix >> 32) }
    /// True if no byte has been received.
    @inlinable public var isEmpty: Bool { prefixCount == 0 }
    /// True if the prefix and all bytes that it announces have been received.
    @inlinable public var isComplete: Bool { prefixCount == Self.prefixBytes && bytes.count == length }
    /// The bytes of memory that the partly received message takes. This is its buffer's capacity, because the unwritten
    /// part is allocated too.
    @inlinable public var heldBytes: Int { bytes.capacity }

    /// Appends the next received bytes to the message.
    /// - Returns: the length that the message's prefix announces, if it exceeds `limit`. The rest of the message need
    ///   not be received then.
    @inlinable public mutating func append<Chunk: RandomAccessCollection<UInt8>>(_ chunk: Chunk, limit: Int) -> Int?
    where Chunk.Index == Int {
        var index = chunk.startIndex
        let tooLarge = append(chunk, from: &index, limit: limit)
        if tooLarge == nil, index < chunk.endIndex { hasSurplus = true }
        return tooLarge
    }

    /// Appends the bytes from `index` on that belong to this message, and advances `index` past them.
    /// - Returns: the length that the message's prefix announces, if it exceeds `limit`.
    @inlinable public mutating func append<Chunk: RandomAccessCollection<UInt8>>(
        _ chunk: Chunk, from index: inout Int, limit: Int
    ) -> Int? where Chunk.Index == Int {
        if prefixCount < Self.prefixBytes {
            while index < chunk.endIndex && prefixCount < Self.prefixBytes {
                prefix = prefix << 8 | UInt64(chunk[index])
                prefixCount += 1
                index += 1
            }
            guard prefixCount == Self.prefixBytes else { return nil }
            length = Int(prefix & 0xffff_ffff)
            guard length <= limit else { return length }
        }
        let count = min(length - bytes.count, chunk.endIndex - index)
        if count > 0 {
            // Reserve the capacity explicitly, because the array's own doubling would overshoot the message's length.
            if bytes.count + count > bytes.capacity {
                let arrived: Int = bytes.count + count
                let size: Int = allowance.map { arrived <= $0 ? $0 : arrived + arrived / 4 } ?? Self.growth * arrived
                bytes.reserveCapacity(min(length, size))
            }
            bytes.append(contentsOf: chunk[index..<index + count])
            index += count
        }
        return nil
    }
}

extension GRPCStatus {
    /// Returns the status for a message of `size` bytes that exceeds `limit`, worded as in grpc-go.
    package static func messageTooLarge(_ size: Int, limit: Int) -> GRPCStatus {
        GRPCStatus(
            code: resourceExhausted, message: "grpc: received message larger than max (\(size) vs. \(limit))")
    }

    /// Returns the status for a message whose prefix begins with a byte that the receiver does not accept.
    package static func unexpectedFormat(_ format: UInt8) -> GRPCStatus {
        GRPCStatus(code: `internal`, message: "grpc: received unexpected payload format \(format)")
    }
}
