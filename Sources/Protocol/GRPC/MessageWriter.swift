public import NIOCore

/// Writes an outgoing message and its 5-byte prefix, split over as many DATA frames as needed.
public struct MessageWriter {
    /// The size in bytes of the largest message that ``detached()`` copies into its own array. Copying a larger message
    /// would block the event loop for too long.
    @inlinable static var largestDetached: Int { 64 << 10 }

    @usableFromInline var message: ArraySlice<UInt8>
    /// The length to write into the message's 5-byte gRPC prefix.
    @usableFromInline let messageBytes: Int
    /// The initial value of `sent`. It is 0, or 5 to skip gRPC's message prefix.
    @usableFromInline let start: Int
    @usableFromInline var sent: Int
    @usableFromInline let isCompressed: Bool

    /// Creates a writer for a whole message that is not compressed.
    @inlinable public init(message: ArraySlice<UInt8>) { self.init(piece: message, ofMessage: message.count) }

    /// Creates a writer for one piece of a message, or of a body that is not gRPC.
    /// - Parameter bytes: the length of the whole message, if `piece` is its first piece. Otherwise pass nil, and no
    ///   gRPC prefix is sent.
    @inlinable public init(piece: ArraySlice<UInt8>, ofMessage bytes: Int?, isCompressed: Bool = false) {
        self.isCompressed = isCompressed
        message = piece
        messageBytes = bytes ?? 0
        start = bytes == nil ? MessageReader.prefixBytes : 0
        sent = start
    }

    /// Returns a writer with its own copy of the message, so that the larger array which the message was sliced from
    /// can be freed. A large message is not copied.
    @inlinable public func detached() -> MessageWriter {
        guard message.count <= Self.largestDetached else { return self }
        var copy = self
        copy.message = Array(message)[...]
        return copy
    }

    /// Whether any byte has been written.
    @inlinable public var hasBegun: Bool { sent > start }

    /// The number of bytes that have yet to be written.
    @inlinable public var remaining: Int { MessageReader.prefixBytes + message.count - sent }

    /// The size of the data that this writer sends, including any gRPC prefix. All of it stays in memory until the last
    /// byte has been sent.
    @inlinable public var bytes: Int { MessageReader.prefixBytes + message.count - start }

    /// Writes the next `count` bytes, which must not be more than ``remaining``.
    @inlinable public mutating func write(_ count: Int, to output: inout ByteBuffer) {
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
