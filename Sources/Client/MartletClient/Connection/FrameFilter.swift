package import NIOCore

/// Keeps from NIO's HTTP/2 what a sound gRPC server sends and NIO takes for an attack, on which it ends the connection.
/// grpc-swift has no settings for these limits:
///
/// - 200 pings in 30 s. A server in Go answers each request with one, to measure the link.
/// - 200 resets in 10 s. Such a server resets a stream whose end it has not read when it answers.
/// - A frame on a stream that the client has reset, unless that is among the last 32. Cancelling many calls does that.
///
/// It also keeps GOAWAY. After one, NIO ends the connection for any stream that has yet to be opened, and with it the
/// calls that the server would finish.
///
/// It reads only the heads of frames (RFC 9113 section 4.1), in both directions of a client's connection.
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

    /// HTTP/2's default, which the client does not raise.
    package static let maxFrameBytes: Int = 1 << 14
    private static let prefaceBytes: Int = 24

    /// The streams on which a response may still come.
    private var open: Set<UInt32> = []
    private var lastReset: UInt32?
    /// What is left of the outgoing frame whose head has been read.
    private var unsent: Int = prefaceBytes
    private var outgoingHead: ByteBuffer = ByteBuffer()
    /// The beginning of an incoming frame.
    private var incoming: ByteBuffer = ByteBuffer()
    /// The stream as which the continuations of a block of headers pass.
    private var continued: UInt32?
    /// The server does not speak HTTP/2, which NIO will report.
    private var isForeign: Bool = false
    package private(set) var hasReceivedFrame: Bool = false
    /// The highest stream that the client has opened.
    package private(set) var lastOpened: UInt32 = 0
    /// The highest stream that the server may still take; nil before a GOAWAY.
    package private(set) var lastTaken: UInt32?

    package init() {}

    package var hasCalls: Bool { !open.isEmpty }

    /// The rest of a frame has yet to arrive.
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

    /// - Parameter answers: gets the frames that answer the server's pings.
    /// - Returns: whole frames for NIO.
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
        // A copy of the rest lets the channel use its buffer again.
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
        // Such a frame still counts for flow control and the table of headers. NIO does that for a recent reset.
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
