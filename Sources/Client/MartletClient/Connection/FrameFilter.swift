package import NIOCore

/// Hides from NIO's HTTP/2 handler the frames that a healthy gRPC server sends but that NIO treats as an attack,
/// closing the connection. grpc-swift has no settings for these limits of NIO:
///
/// - 200 pings in 30 s. A Go server sends a ping for each request, to measure the link.
/// - 200 resets in 10 s. A Go server resets a stream if it answers before it has read the end of the request.
/// - A frame on a stream that the client has reset, unless the stream is among the last 32 that were reset. Cancelling
///   many calls causes such frames.
///
/// The filter also hides GOAWAY. After a GOAWAY, NIO closes the connection if any stream has yet to be opened, which
/// would also fail the calls that the server is about to finish.
///
/// The filter parses only frame headers (RFC 9113 section 4.1). Pass it all bytes of a client's connection, through
/// `sent` and `received`.
package struct FrameFilter {
    private enum Kind: UInt8 { case data = 0, headers = 1, reset = 3, ping = 6, goAway = 7, continuation = 9 }

    private struct Head {
        static let size: Int = 9

        let length: Int
        let kind: Kind?
        let flags: UInt8
        let stream: UInt32

        init?(_ bytes: ByteBuffer) {
            var bytes = bytes
            guard let (first, flags, stream) = bytes.readMultipleIntegers(as: (UInt32, UInt8, UInt32).self) else {
                return nil
            }
            length = Int(first >> 8)
            kind = Kind(rawValue: UInt8(truncatingIfNeeded: first))
            self.flags = flags
            self.stream = stream & 0x7FFF_FFFF
        }

        var endsStream: Bool { (kind == .data || kind == .headers) && flags & 1 != 0 }
        var isContinued: Bool { (kind == .headers || kind == .continuation) && flags & 4 == 0 }
    }

    /// The largest frame that the client accepts. This is HTTP/2's default, which the client does not raise.
    package static let maxFrameBytes: Int = 1 << 14
    private static let prefaceBytes: Int = 24

    /// The streams on which a response may still come.
    private var open: Set<UInt32> = []
    private var lastReset: UInt32?
    /// The number of outgoing bytes to skip before the next frame header.
    private var unsent: Int = prefaceBytes
    private var outgoingHead: ByteBuffer = ByteBuffer()
    /// The bytes of an incoming frame that has not fully arrived.
    private var incoming: ByteBuffer = ByteBuffer()
    /// The stream ID to write into CONTINUATION frames. The filter may have changed the ID of the preceding HEADERS
    /// frame, and the two IDs must match.
    private var continued: UInt32?
    /// Whether the server does not speak HTTP/2. All bytes then pass unfiltered, and NIO reports the error.
    private var isForeign: Bool = false
    package private(set) var hasReceivedFrame: Bool = false
    /// The highest stream that the client has opened.
    package private(set) var lastOpened: UInt32 = 0
    /// The highest stream ID that the server may still accept, according to its GOAWAY; nil before a GOAWAY.
    package private(set) var lastTaken: UInt32?

    package init() {}

    package var hasCalls: Bool { !open.isEmpty }

    /// Whether an incoming frame has arrived only in part.
    var isInsideFrame: Bool { incoming.readableBytes > 0 }

    package mutating func sent(_ bytes: ByteBuffer) {
        var bytes = bytes
        while bytes.readableBytes > 0 {
            let skipped = min(unsent, bytes.readableBytes)
            bytes.moveReaderIndex(forwardBy: skipped)
            unsent -= skipped
            let wanted = min(Head.size - outgoingHead.readableBytes, bytes.readableBytes)
            if let part = bytes.readSlice(length: wanted) { outgoingHead.writeImmutableBuffer(part) }
            guard let head = Head(outgoingHead) else { continue }
            outgoingHead.clear()
            unsent = head.length
            if head.kind == .headers {
                open.insert(head.stream)
                lastOpened = max(lastOpened, head.stream)
            }
            if head.kind == .reset {
                open.remove(head.stream)
                lastReset = head.stream
            }
        }
    }

    /// Filters bytes from the server, and returns the complete frames to pass on to NIO.
    /// - Parameter answers: receives the acknowledgements of the server's pings, which the caller must send.
    package mutating func received(_ bytes: ByteBuffer, answers: inout ByteBuffer) -> ByteBuffer {
        if isForeign { return bytes }
        if incoming.readableBytes == 0 { incoming = bytes } else { incoming.writeImmutableBuffer(bytes) }
        var passed = ByteBuffer()
        passed.reserveCapacity(incoming.readableBytes)
        while let head = Head(incoming) {
            if head.length > Self.maxFrameBytes {
                isForeign = true
                passed.writeBuffer(&incoming)
                break
            }
            guard let frame = incoming.readSlice(length: Head.size + head.length) else { break }
            hasReceivedFrame = true
            take(frame, head, passed: &passed, answers: &answers)
        }
        // Copying the incomplete frame lets the channel reuse its read buffer.
        incoming = incoming.readableBytes == 0 ? ByteBuffer() : ByteBuffer(buffer: incoming)
        return passed
    }

    private mutating func take(_ frame: ByteBuffer, _ head: Head, passed: inout ByteBuffer, answers: inout ByteBuffer) {
        var stream = head.stream
        switch head.kind {
        case .ping where head.length == 8 && stream == 0:
            guard head.flags & 1 == 0, let data = frame.getInteger(at: Head.size, as: UInt64.self) else { return }
            answers.writeImmutableBuffer(Self.ping(data, isAnswer: true))
            return
        case .reset: guard open.remove(stream) != nil else { return }
        // A frame on a closed stream must still count for flow control and the HPACK table. NIO counts such a frame
        // only if its stream was reset recently. So the frame gets the ID of the stream that was reset last.
        case .data, .headers: if stream != 0, !open.contains(stream) { stream = lastReset ?? stream }
        case .continuation: stream = continued ?? stream
        case .goAway where stream == 0:
            guard head.length >= 8, let last = frame.getInteger(at: Head.size, as: UInt32.self) else { break }
            lastTaken = min(lastTaken ?? .max, last & 0x7FFF_FFFF)
            return
        case .ping, .goAway, nil: break
        }
        if head.endsStream { open.remove(head.stream) }
        continued = head.isContinued ? stream : nil
        let start = passed.writerIndex
        passed.writeImmutableBuffer(frame)
        if stream != head.stream { passed.setInteger(stream, at: start + 5) }
    }

    package static func ping(_ data: UInt64 = 0, isAnswer: Bool = false) -> ByteBuffer {
        var frame = ByteBuffer()
        frame.writeMultipleIntegers(8 << 8 | UInt32(Kind.ping.rawValue), UInt8(isAnswer ? 1 : 0), UInt32(0), data)
        return frame
    }
}
