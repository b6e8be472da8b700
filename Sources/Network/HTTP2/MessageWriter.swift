package import NIOCore

/// Writes an outgoing message and its 5-byte prefix, split over as many DATA frames as needed.
package struct MessageWriter {
    /// The size in bytes of the largest message that ``detached()`` copies. Larger messages stay in the shared array,
    /// because copying them would block the event loop for too long.
    private static let largestDetached = 64 << 10

    private var message: ArraySlice<UInt8>
    /// The message length in the prefix.
    private let messageBytes: Int
    /// The initial value of `sent`: 0, or the length of the prefix if no prefix is to be sent.
    private let start: Int
    private var sent: Int
    private let isCompressed: Bool

    package init(message: ArraySlice<UInt8>) { self.init(piece: message, ofMessage: message.count) }

    /// - Parameter bytes: the length of the whole message that this piece begins. Pass nil to send no prefix, for a
    ///   piece that continues a message or a body that is not gRPC.
    init(piece: ArraySlice<UInt8>, ofMessage bytes: Int?, isCompressed: Bool = false) {
        self.isCompressed = isCompressed
        message = piece
        messageBytes = bytes ?? 0
        start = bytes == nil ? MessageReader.prefixBytes : 0
        sent = start
    }

    /// Returns a writer with its own copy of the message, so that the shared array can be freed. A large message is not
    /// copied.
    func detached() -> MessageWriter {
        guard message.count <= Self.largestDetached else { return self }
        var copy = self
        copy.message = Array(message)[...]
        return copy
    }

    package var hasBegun: Bool { sent > start }

    package var remaining: Int { MessageReader.prefixBytes + message.count - sent }

    /// The size of the message or piece with its prefix. All of it stays in memory until the last byte has been sent.
    var bytes: Int { MessageReader.prefixBytes + message.count - start }

    package mutating func write(_ count: Int, to output: inout ByteBuffer) {
        precondition(count <= remaining)
        var left = count
        while left > 0 && sent < MessageReader.prefixBytes {
            if sent == 0 && left >= MessageReader.prefixBytes {
                output.writeMultipleIntegers(UInt8(isCompressed ? 1 : 0), UInt32(messageBytes))
                sent = MessageReader.prefixBytes
                left -= MessageReader.prefixBytes
            } else {
                let prefix = UInt64(messageBytes) | (isCompressed ? 1 << 32 : 0)
                output.writeInteger(UInt8(truncatingIfNeeded: prefix >> UInt64(8 * (4 - sent))))
                sent += 1
                left -= 1
            }
        }
        if left > 0 {
            let start = message.startIndex + sent - MessageReader.prefixBytes
            output.writeBytes(message[start..<start + left])
            sent += left
        }
    }
}

/// A response message, compressed with its request's encoding if that is worth the event loop's time. gRPC lets a
/// server leave any message uncompressed.
struct OutgoingPayload {
    /// The message sizes, in bytes, that are compressed. Smaller messages gain nothing, and a larger one would delay
    /// the loop's other calls by over 100 ms.
    private static let compressedSizes: ClosedRange<Int> = 256...(4 << 20)

    let bytes: ArraySlice<UInt8>
    let isCompressed: Bool

    init(_ message: ArraySlice<UInt8>, encoding: MessageEncoding) {
        isCompressed = encoding == .gzip && Self.compressedSizes.contains(message.count)
        bytes = isCompressed ? Gzip.compress(Array(message), isFast: true)[...] : message
    }
}
