package import NIOCore
package import RaftCore

/// Decodes a raft stream from the buffers in which it arrives. A frame is decoded in place, unless it spans several
/// buffers and has to be copied. The decoder must not be used again after an error.
package struct StreamDecoder {
    /// The buffer for an incomplete frame grows to at most this multiple of the bytes received, because the length that
    /// the frame announces is not trusted.
    private static let growth: Int = 32

    /// The decoder for the stream of `MsgApp` messages, or nil if this stream carries the other raft messages.
    private var appends: AppendFrameDecoder?
    private var messages: MessageFrameDecoder = MessageFrameDecoder()
    /// The start of a frame whose end has not arrived yet.
    package private(set) var rest: ByteBuffer = ByteBuffer()

    package init(appends: AppendFrameDecoder?) { self.appends = appends }

    /// Consumes all of `piece`, the next bytes of the stream, and passes each completed raft message to `take`.
    package mutating func decode(_ piece: inout ByteBuffer, _ take: (Message) -> Void) throws(StreamError) {
        while piece.readableBytes > 0 {
            if rest.readableBytes == 0 { swap(&rest, &piece) } else { extendRest(from: &piece) }
            if appends == nil { try messages.decode(&rest, take) } else { try appends?.decode(&rest, take) }
            if rest.readableBytes == 0 { rest = ByteBuffer() }
        }
    }

    /// Moves bytes from `piece` to the incomplete frame in `rest`, but only as many as are needed to decode further.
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
    /// Returns the number of bytes up to the end of a frame whose length field is at `offset`. If that field is
    /// incomplete, returns the number of bytes up to the field's end.
    func bytesOfFrame(lengthAt offset: Int) -> Int {
        let length: UInt64 = getInteger(at: readerIndex + offset) ?? 0
        return offset + MemoryLayout<UInt64>.size + Int(min(length, UInt64(PeerLimits.messageBytes)))
    }
}
