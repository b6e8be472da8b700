internal import NIOCore

/// Shortens header fields that are too long for nghttp2, before nghttp2 reads them.
///
/// nghttp2 ends the whole connection when a name or value exceeds 64 KiB. gRPC's C core sends such fields, whatever
/// limit the server has announced. A shortened field still exceeds the server's header size limit, so its call is
/// reset, but no other. The field is also still too large for the HPACK table, so both sides keep the same table.
struct LongHeaderFilter {
    /// The longest header name or value that nghttp2 decodes (`NGHTTP2_HD_MAX_NV`).
    private static let longestString: Int = 64 << 10
    /// The maximum number of frames in one header block: 64 frames of 16 KiB make 1 MiB. A longer block ends the
    /// connection.
    static let frameLimit: Int = 64
    /// The largest payload of a frame. The server leaves SETTINGS_MAX_FRAME_SIZE at this default.
    private static let frameBytes: Int = 16 << 10
    private static let headerBytes: Int = 9
    private static let headers: UInt8 = 1
    private static let continuation: UInt8 = 9
    private static let endHeaders: UInt8 = 4
    private static let padded: UInt8 = 8
    private static let priority: UInt8 = 0x20

    /// The number of input bytes to pass through unchanged before the next frame header. It starts as the length of the
    /// HTTP/2 client preface.
    private var passing: Int = 24
    /// Input that is held back until the rest arrives: an incomplete frame header, or the start of a long header block.
    private var held: ByteBuffer?

    var heldBytes: Int { held?.readableBytes ?? 0 }
    var holdsBlock: Bool { heldBytes >= Self.headerBytes }

    /// Takes bytes received from the client, and shortens their overlong header fields.
    /// - Parameter ignored: called for each frame that nghttp2 drops without a callback: PRIORITY, and unknown types.
    /// - Returns: the bytes that nghttp2 is to read now.
    mutating func filter(_ received: ByteBuffer, ignored: () -> Void) -> ByteBuffer {
        var input: ByteBuffer = received
        if held != nil {
            held?.writeImmutableBuffer(received)
            input = held.take() ?? received
        }
        var next: Int = input.readerIndex + passing
        while let frame = Self.frame(at: next, in: input) {
            if frame.type == Self.headers, frame.continuesBlock {
                guard let end = Self.endOfBlock(at: next, in: input) else { break }
                if let block = Self.shortenedBlock(next..<end, in: input) {
                    let view: ByteBufferView = input.readableBytesView
                    input = ByteBuffer(bytes: view[..<next] + block + view[end...])
                    next += block.count - view.startIndex
                    continue
                }
            }
            if frame.type == 2 || frame.type > Self.continuation { ignored() }
            next += Self.headerBytes + frame.length
        }
        passing = max(0, next - input.writerIndex)
        guard next < input.writerIndex else { return input }
        let ready: ByteBuffer? = next > input.readerIndex ? input.readSlice(length: next - input.readerIndex) : nil
        held = ready == nil ? input : ByteBuffer(bytes: input.readableBytesView)
        return ready ?? ByteBuffer()
    }

    private struct FrameHeader {
        var length: Int
        var type: UInt8
        var flags: UInt8

        /// Whether this frame has the maximum size, is unpadded, and does not end its header block. A block that is
        /// split into smaller frames counts as a flood, which nghttp2 handles.
        var continuesBlock: Bool { flags & (endHeaders | padded) == 0 && length == frameBytes }
    }

    private static func frame(at index: Int, in input: ByteBuffer) -> FrameHeader? {
        guard index + headerBytes <= input.writerIndex, let word = input.getInteger(at: index, as: UInt64.self) else {
            return nil
        }
        return FrameHeader(
            length: Int(word >> 40), type: UInt8(truncatingIfNeeded: word >> 32),
            flags: UInt8(truncatingIfNeeded: word >> 24))
    }

    /// Returns the end of the header block that begins at `start`, or nil while the block is incomplete. Returns
    /// `start` if the block has too many frames, or does not continue with well-formed, full-size CONTINUATION frames.
    private static func endOfBlock(at start: Int, in input: ByteBuffer) -> Int? {
        let stream: UInt32? = input.getInteger(at: start + 5)
        for count in 1..<frameLimit {
            let index: Int = start + count * (headerBytes + frameBytes)
            guard let frame = frame(at: index, in: input) else { return nil }
            guard frame.type == continuation, frame.length <= frameBytes, input.getInteger(at: index + 5) == stream
            else { return start }
            if frame.continuesBlock { continue }
            guard frame.flags & endHeaders != 0 else { return start }
            let end: Int = index + headerBytes + frame.length
            return end <= input.writerIndex ? end : nil
        }
        return start
    }

    /// Returns the frames of a header block in which names and values above 64 KiB are replaced by shorter filler.
    /// Returns nil if the block has no such string, or is malformed.
    private static func shortenedBlock(_ frames: Range<Int>, in input: ByteBuffer) -> [UInt8]? {
        guard frames.count > longestString else { return nil }
        let view: ByteBufferView = input.readableBytesView
        var payload: [UInt8] = []
        for index in stride(from: frames.lowerBound, to: frames.upperBound, by: headerBytes + frameBytes) {
            payload += view[index + headerBytes..<min(index + headerBytes + frameBytes, frames.upperBound)]
        }
        let flags: UInt8 = view[frames.lowerBound + 4]
        let start: Int = flags & priority == 0 ? 0 : 5
        guard let fields = shortenedFields(payload[start...]) else { return nil }
        payload = payload[..<start] + fields
        var output: [UInt8] = []
        for index in stride(from: 0, to: payload.count, by: frameBytes) {
            let piece: ArraySlice<UInt8> = payload[index...].prefix(frameBytes)
            output += [0, UInt8(piece.count >> 8), UInt8(piece.count & 0xff), index == 0 ? headers : continuation]
            output.append((index == 0 ? flags : 0) | (piece.endIndex == payload.count ? endHeaders : 0))
            output += view[frames.lowerBound + 5..<frames.lowerBound + headerBytes]
            output += piece
        }
        return output
    }

    /// Returns the HPACK fields (RFC 7541 section 6) of `block`, with names and values above 64 KiB replaced by shorter
    /// filler. Returns nil if the block has no such string, or is malformed.
    private static func shortenedFields(_ block: ArraySlice<UInt8>) -> [UInt8]? {
        var rest: ArraySlice<UInt8> = block
        var output: [UInt8] = []
        var copied: Int = block.startIndex
        while let first = rest.first {
            let (bits, isLiteral): (Int, Bool) =
                first >= 0x80 ? (7, false) : first >= 0x40 ? (6, true) : first >= 0x20 ? (5, false) : (4, true)
            guard let index = integer(&rest, bits: bits) else { return nil }
            for _ in 0..<(!isLiteral ? 0 : index == 0 ? 2 : 1) {
                let start: Int = rest.startIndex
                guard let length = integer(&rest, bits: 7), length <= rest.count else { return nil }
                rest = rest.dropFirst(length)
                guard length > longestString else { continue }
                // These four bytes are HPACK's prefix for a string of 65,536 bytes without Huffman coding.
                output += block[copied..<start] + [0x7f, 0x81, 0xff, 0x03]
                output += repeatElement(UInt8(ascii: "x"), count: longestString)
                copied = rest.startIndex
            }
        }
        return output.isEmpty ? nil : output + block[copied...]
    }

    /// Reads an HPACK integer with a prefix of `bits` bits (RFC 7541 section 5.1).
    private static func integer(_ bytes: inout ArraySlice<UInt8>, bits: Int) -> Int? {
        guard let first = bytes.popFirst() else { return nil }
        let mask: Int = 1 << bits - 1
        var value: Int = Int(first) & mask
        if value < mask { return value }
        for shift in stride(from: 0, through: 28, by: 7) {
            guard let byte = bytes.popFirst() else { return nil }
            value += Int(byte & 0x7f) << shift
            if byte < 0x80 { return value }
        }
        return nil
    }
}
