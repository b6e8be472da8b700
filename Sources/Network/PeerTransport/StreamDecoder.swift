package import NIOCore
package import RaftCore

/// Decodes a stream from the pieces in which it arrives. Only a frame that spans several pieces is copied; the others
/// are decoded where they are. After an error it must not be used again.
package struct StreamDecoder {
    /// The buffer has room for up to so many times what has arrived of a frame, whose length is only a claim.
    private static let growth: Int = 32

    /// Nil for the general stream.
    private var appends: AppendFrameDecoder?
    private var messages: MessageFrameDecoder = MessageFrameDecoder()
    /// The beginning of a frame.
    package private(set) var rest: ByteBuffer = ByteBuffer()

    package init(appends: AppendFrameDecoder?) { self.appends = appends }

    /// Takes all bytes of `piece`, and passes the messages that they complete to `take`.
    package mutating func decode(_ piece: inout ByteBuffer, _ take: (Message) -> Void) throws(StreamError) {
        while piece.readableBytes > 0 {
            if rest.readableBytes == 0 { swap(&rest, &piece) } else { extendRest(from: &piece) }
            if appends == nil { try messages.decode(&rest, take) } else { try appends?.decode(&rest, take) }
            if rest.readableBytes == 0 { rest = ByteBuffer() }
        }
    }

    /// Moves as many bytes as the decoder needs to go on.
    private mutating func extendRest(from piece: inout ByteBuffer) {
        let needed: Int = appends?.bytesNeeded(in: rest) ?? rest.bytesOfFrame(lengthAt: 0)
        precondition(needed > rest.readableBytes, "a whole frame was not decoded")
        let count: Int = min(needed - rest.readableBytes, piece.readableBytes)
        if count > rest.writableBytes || rest.readerIndex > 0 {
            var larger: ByteBuffer = ByteBuffer()
            larger.reserveCapacity(min(needed, Self.growth * (rest.readableBytes + count)))
            larger.writeBuffer(&rest)
            rest = larger
        }
        rest.writeBytes(piece.readableBytesView.prefix(count))
        piece.moveReaderIndex(forwardBy: count)
    }
}

extension ByteBuffer {
    /// The bytes up to the end of a frame whose length stands at `offset`; up to the end of that length if it is not
    /// all there.
    func bytesOfFrame(lengthAt offset: Int) -> Int {
        let length: UInt64 = getInteger(at: readerIndex + offset) ?? 0
        return offset + MemoryLayout<UInt64>.size + Int(min(length, UInt64(PeerLimits.messageBytes)))
    }
}
