internal import Base
internal import NIOCore

/// Splits the body of a request into its consecutive JSON objects, with or without white space between them, as they
/// arrive.
struct JSONSequence {
    /// The received bytes that ``next()`` has not returned yet.
    private var bytes = ByteBuffer()
    /// The number of bytes at the start of `bytes` that have been scanned. They are the start of one incomplete object.
    private var seen = 0
    /// The number of arrays and objects that are open at the scan position.
    private var depth = 0
    private var isInString = false
    private var isEscaped = false

    /// The number of buffered bytes that ``next()`` has not returned yet.
    var count: Int { bytes.readableBytes }

    mutating func append(_ more: ByteBuffer) { bytes.writeImmutableBuffer(more) }

    /// Returns the next object, or nil if it is not complete yet. The object's content is not validated. O(bytes
    /// received since the last call).
    /// - Throws: if there is anything but white space between the objects.
    mutating func next() throws(JSONError) -> ByteBuffer? {
        let end = try findEnd()
        guard let end else { return nil }
        seen = 0
        let object = bytes.readSlice(length: end)
        if bytes.readableBytes == 0 { bytes = ByteBuffer() }
        return object
    }

    /// Whether the scanned input ends between two objects, and not inside one.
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
