internal import Base
internal import NIOCore

/// Splits the body of a request into its consecutive JSON objects, with or without white space between them, as they
/// arrive.
struct JSONSequence {
    /// Received bytes that have not been returned.
    private var bytes = ByteBuffer()
    /// How many of them have been scanned: a part of one object.
    private var seen = 0
    /// Arrays and objects that are open there.
    private var depth = 0
    private var isInString = false
    private var isEscaped = false

    /// Bytes that wait for more of their object, or to be handed out.
    var count: Int { bytes.readableBytes }

    mutating func append(_ more: ByteBuffer) { bytes.writeImmutableBuffer(more) }

    /// The next object, if it is complete; its content is not validated. O(bytes received since).
    /// - Throws: when there is something else between the objects.
    mutating func next() throws(JSONError) -> ByteBuffer? {
        let end = try findEnd()
        guard let end else { return nil }
        seen = 0
        let object = bytes.readSlice(length: end)
        if bytes.readableBytes == 0 { bytes = ByteBuffer() }
        return object
    }

    /// Nothing but white space is left.
    var isAtEnd: Bool { depth == 0 && !isInString }

    private mutating func findEnd() throws(JSONError) -> Int? {
        let bytes = bytes
        let span = bytes.readableBytesUInt8Span
        while seen < span.count {
            let byte = span[seen]
            seen += 1
            if isInString {
                if isEscaped {
                    isEscaped = false
                } else if byte == UInt8(ascii: "\\") {
                    isEscaped = true
                } else if byte == UInt8(ascii: "\"") {
                    isInString = false
                }
                continue
            }
            switch byte {
            case UInt8(ascii: "{"),
                UInt8(ascii: "[") where depth > 0:
                depth += 1
            case UInt8(ascii: "}") where depth > 0, UInt8(ascii: "]") where depth > 0:
                depth -= 1
                if depth == 0 { return seen }
            case UInt8(ascii: "\"") where depth > 0: isInString = true
            case 0x20, 0x0A, 0x0D, 0x09: break
            default:
                guard depth > 0 else { throw JSONError(offset: seen - 1, reason: "expected an object") }
            }
        }
        return nil
    }
}
