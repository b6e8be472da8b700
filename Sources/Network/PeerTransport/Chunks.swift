package import NIOCore

/// Frames data as one chunk of HTTP/1.1's chunked coding (RFC 9112, 7.1), without copying it. Create the writer, write
/// the data to the buffer, and then call ``finish(_:)``.
package struct ChunkWriter {
    /// The number of hexadecimal digits reserved for the size. Eight cover the 4 GiB that a `ByteBuffer` holds at most.
    private static let digits = 8
    private static let lineEnd: (UInt8, UInt8) = (0x0D, 0x0A)

    private let start: Int

    /// Reserves space for the chunk's size. The caller then writes the data to `out`.
    /// - Parameter out: an empty buffer.
    package init(to out: inout ByteBuffer) {
        precondition(out.readableBytes == 0, "a chunk in the middle of a buffer")
        start = out.writerIndex
        out.writeRepeatingByte(0, count: Self.digits + 2)
    }

    /// Writes the size, without leading zeros, before the data, and a CRLF after the data.
    /// - Precondition: there is data; a chunk without any would end the body.
    /// - Returns: how many bytes of data there are.
    package consuming func finish(_ out: inout ByteBuffer) -> Int {
        let count = out.readableBytes - Self.digits - 2
        precondition(count > 0, "an empty chunk")
        var size = count
        var position = start + Self.digits
        out.setInteger(Self.lineEnd.0, at: position)
        out.setInteger(Self.lineEnd.1, at: position + 1)
        while size > 0 {
            position -= 1
            let digit = UInt8(size & 0xF)
            out.setInteger(digit < 10 ? 0x30 + digit : 0x57 + digit, at: position)
            size >>= 4
        }
        out.moveReaderIndex(to: position)
        out.writeInteger(Self.lineEnd.0)
        out.writeInteger(Self.lineEnd.1)
        return count
    }
}

/// The reason why an HTTP body in chunked encoding is invalid.
package enum ChunkError: Error, Equatable, CustomStringConvertible {
    case invalidSize
    /// A chunk, or a line, does not end where it should.
    case missingLineEnd
    /// The extensions of a chunk's size, or the trailers, exceed ``ChunkReader/lineLimit``.
    case lineTooLong

    package var description: String {
        switch self {
        case .invalidSize: "invalid size of a chunk"
        case .missingLineEnd: "a chunk without a line end"
        case .lineTooLong: "a line of more than \(ChunkReader.lineLimit) bytes between chunks"
        }
    }
}

/// Decodes a body in HTTP/1.1's chunked coding (RFC 9112, 7.1), which may arrive in pieces of any size. Extensions and
/// trailers are ignored. The reader must not be used again after an error.
package struct ChunkReader {
    private enum State: Equatable {
        /// The reader is within the digits of a chunk's size.
        case size(Int, digits: Int)
        /// The reader is between the digits of a chunk's size and the end of that line.
        case restOfSize(Int, length: Int)
        case data(remaining: Int)
        case endOfData(isAfterReturn: Bool)
        case trailers(line: Int, total: Int)
        case complete
    }

    /// The maximum bytes of one chunk's extensions, or of all trailers together.
    package static let lineLimit = 4096
    /// The maximum number of digits in a chunk's size. Eight are enough for ``PeerLimits`` and for any `ByteBuffer`.
    private static let digitLimit = 8

    private var state = State.size(0, digits: 0)

    package init() {}

    /// Whether the last chunk and the trailers have been read.
    package var isComplete: Bool { state == .complete }

    /// Returns the next piece of data in `buffer`, which need not be a whole chunk. Returns nil when `buffer` is used
    /// up or the body is complete. The piece shares the buffer's memory, so the call is O(1) except for extensions and
    /// trailers.
    package mutating func next(_ buffer: inout ByteBuffer) throws(ChunkError) -> ByteBuffer? {
        while true {
            if case .data(let remaining) = state {
                guard buffer.readableBytes > 0 else { return nil }
                let count = min(remaining, buffer.readableBytes)
                state = count == remaining ? .endOfData(isAfterReturn: false) : .data(remaining: remaining - count)
                return buffer.readSlice(length: count)
            }
            if state == .complete { return nil }
            guard let byte = buffer.readInteger(as: UInt8.self) else { return nil }
            try take(byte)
        }
    }

    /// Advances the state by one byte of framing, which is any byte outside a chunk's data.
    private mutating func take(_ byte: UInt8) throws(ChunkError) {
        let isReturn = byte == 0x0D
        let isLineFeed = byte == 0x0A
        switch state {
        case .size(let size, let digits):
            if let digit = Self.digit(byte) {
                guard digits < Self.digitLimit else { throw .invalidSize }
                state = .size(size << 4 | digit, digits: digits + 1)
            } else {
                guard digits > 0, isReturn || byte == 0x3B || byte == 0x20 || byte == 0x09 else { throw .invalidSize }
                state = .restOfSize(size, length: 0)
            }
        case .restOfSize(let size, let length):
            guard length < Self.lineLimit else { throw .lineTooLong }
            if !isLineFeed {
                state = .restOfSize(size, length: length + 1)
            } else {
                state = size == 0 ? .trailers(line: 0, total: 0) : .data(remaining: size)
            }
        case .endOfData(let isAfterReturn):
            guard isAfterReturn ? isLineFeed : isReturn else { throw .missingLineEnd }
            state = isAfterReturn ? .size(0, digits: 0) : .endOfData(isAfterReturn: true)
        case .trailers(let line, let total):
            guard total < Self.lineLimit else { throw .lineTooLong }
            if isLineFeed {
                state = line == 0 ? .complete : .trailers(line: 0, total: total + 1)
            } else {
                state = .trailers(line: isReturn ? line : line + 1, total: total + 1)
            }
        case .data, .complete: break
        }
    }

    private static func digit(_ byte: UInt8) -> Int? {
        switch byte {
        case 0x30...0x39: Int(byte) - 0x30
        case 0x41...0x46: Int(byte) - 0x41 + 10
        case 0x61...0x66: Int(byte) - 0x61 + 10
        default: nil
        }
    }
}
