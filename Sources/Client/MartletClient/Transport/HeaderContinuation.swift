internal import NIOCore
internal import NIOHPACK
internal import NIOHTTP2

/// A channel handler below HTTP/2 that adds CONTINUATION frames to a request's HEADERS frame (RFC 9113 section 6.10).
/// NIO sends none, and fails the connection if the headers of a request exceed one frame.
///
/// Leave the large fields out of the HEADERS frame, and pass them through `encode` to `add`. Call `expectHeaders` when
/// NIO is about to write that frame.
final class HeaderContinuation: ChannelOutboundHandler {
    typealias OutboundIn = IOData
    typealias OutboundOut = IOData

    /// The size from which a call's metadata goes into CONTINUATION frames. Larger fields do not fit HPACK's table, and
    /// smaller ones fit a frame even if the Huffman code triples their size.
    static let threshold: Int = 4096
    /// The size of the largest payload that every server accepts.
    private static let maxPayloadBytes: Int = 16_384
    private static let frameHeadBytes: Int = 9
    private static let headersType: UInt8 = 1
    private static let continuationType: UInt8 = 9
    private static let flagsOffset: Int = 4
    private static let endHeaders: UInt8 = 4

    /// The encoded fields of the streams whose HEADERS frames NIO has yet to write.
    private var blocks: [HTTP2StreamID: ByteBuffer] = [:]
    /// The stream whose HEADERS frame is the next write, if that frame is to be continued.
    private var expected: (stream: HTTP2StreamID, block: ByteBuffer)?

    /// Encodes fields as literals. They neither use nor change the connection's dynamic table, which NIO keeps.
    static func encode(_ fields: HPACKHeaders) throws -> ByteBuffer {
        var literals: HPACKHeaders = HPACKHeaders()
        for (name, value, _) in fields { literals.add(name: name, value: value, indexing: .nonIndexable) }
        var encoder: HPACKEncoder = HPACKEncoder(allocator: ByteBufferAllocator())
        var block: ByteBuffer = ByteBuffer()
        try encoder.encode(headers: literals, to: &block)
        return block
    }

    func add(_ block: ByteBuffer, to stream: HTTP2StreamID) { blocks[stream] = block }

    func expectHeaders(of stream: HTTP2StreamID) {
        expected = blocks.removeValue(forKey: stream).map { (stream, $0) }
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        guard case (let stream, var block)? = expected.take() else { return context.write(data, promise: promise) }
        guard case .byteBuffer(var frames) = Self.unwrapOutboundIn(data), let flags = Self.flags(ofHeaders: frames)
        else {
            // A request must not leave without its token, or it would act as the user of the client's certificate.
            promise?.fail(CallError.closed)
            return context.close(promise: nil)
        }
        frames.setInteger(flags & ~Self.endHeaders, at: frames.readerIndex + Self.flagsOffset)
        while block.readableBytes > 0,
            let payload = block.readSlice(length: min(block.readableBytes, Self.maxPayloadBytes))
        {
            frames.writeInteger(UInt32(payload.readableBytes) << 8 | UInt32(Self.continuationType))
            frames.writeInteger(block.readableBytes == 0 ? Self.endHeaders : 0)
            frames.writeInteger(Int32(stream))
            frames.writeImmutableBuffer(payload)
        }
        context.write(Self.wrapOutboundOut(.byteBuffer(frames)), promise: promise)
    }

    /// Returns the flags of a HEADERS frame, or nil unless `bytes` are exactly one such frame.
    private static func flags(ofHeaders bytes: ByteBuffer) -> UInt8? {
        guard let start = bytes.getInteger(at: bytes.readerIndex, as: UInt32.self),
            UInt8(truncatingIfNeeded: start) == headersType, Int(start >> 8) + frameHeadBytes == bytes.readableBytes
        else { return nil }
        return bytes.getInteger(at: bytes.readerIndex + flagsOffset, as: UInt8.self)
    }
}
