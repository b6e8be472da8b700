#if canImport(FoundationEssentials)
    public import FoundationEssentials
#else
    public import Foundation
#endif

/// A key or a value: any bytes, ordered as the server orders keys. A literal stands for its UTF-8.
public struct ByteString: Sendable, Hashable, Comparable, ExpressibleByStringInterpolation, CustomStringConvertible {
    /// The raw bytes of the key or value.
    public var data: Data

    /// Creates a byte string from the UTF-8 encoding of a text.
    public init(_ text: some StringProtocol) { data = Data(text.utf8) }

    /// Creates a byte string from a sequence of bytes.
    public init(bytes: some Sequence<UInt8>) { data = bytes as? Data ?? Data(bytes) }

    /// Wraps the bytes of a message without the dynamic cast that the public initializer needs.
    init(bytes: Data) { data = bytes }

    public init(stringLiteral text: String) { self.init(text) }

    /// Encodes a value as JSON with sorted keys, so that equal values have equal bytes.
    public init(encoding value: some Encodable) throws {
        let encoder: JSONEncoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        data = try encoder.encode(value)
    }

    /// Decodes the bytes as JSON.
    public func decode<Value: Decodable>(as type: Value.Type = Value.self) throws -> Value {
        try JSONDecoder().decode(type, from: data)
    }

    /// The bytes decoded as UTF-8, with invalid sequences replaced.
    public var description: String { String(decoding: data, as: UTF8.self) }

    /// Hashes all bytes. `Data` hashes only its first 80 bytes, and keys often differ only after those.
    public func hash(into hasher: inout Hasher) {
        hasher.combine(data.count)
        // SAFETY: the bytes are read inside the closure.
        data.withUnsafeBytes { hasher.combine(bytes: $0) }
    }

    public static func < (a: ByteString, b: ByteString) -> Bool { a.data.lexicographicallyPrecedes(b.data) }

    /// Returns the concatenation of two byte strings.
    public static func + (a: ByteString, b: ByteString) -> ByteString {
        a.data.isEmpty ? b : ByteString(bytes: a.data + b.data)
    }
}

/// A single key or a contiguous range of keys. A string literal stands for a single key.
public struct KeyRange: Sendable, Hashable, ExpressibleByStringInterpolation {
    private enum End: Hashable {
        case single
        case before(ByteString)
        case open
    }

    private let start: ByteString
    private let end: End

    private init(_ start: ByteString, _ end: End) {
        self.start = start
        self.end = end
    }

    public init(stringLiteral key: String) { self = .key(ByteString(key)) }

    /// The range of all keys.
    public static let all: KeyRange = .from("")

    /// Returns the range that contains only `key`.
    public static func key(_ key: ByteString) -> KeyRange { KeyRange(key, .single) }

    /// The keys that begin with a prefix.
    public static func prefix(_ prefix: ByteString) -> KeyRange {
        KeyRange(prefix, prefixEnd(prefix).map(End.before) ?? .open)
    }

    /// Returns the range of `start` and all keys after it.
    public static func from(_ start: ByteString) -> KeyRange { KeyRange(start, .open) }

    /// The keys from `start` on that come before `end`.
    public static func from(_ start: ByteString, before end: ByteString) -> KeyRange { KeyRange(start, .before(end)) }

    /// Returns the range as the `key` and `range_end` of a request. An empty end means a single key, and an end of one
    /// zero byte means no upper bound.
    package func bounds(in namespace: ByteString = "") -> (key: Data, end: Data) {
        let key = (namespace + start).data
        let zero = Data([0])
        let first: Data = key.isEmpty ? zero : key
        switch end {
        case .single: return (key, Data())
        case .open: return (first, Self.prefixEnd(namespace)?.data ?? zero)
        case .before(let end):
            // An empty range must not be encoded like a single key or like a range without an upper bound.
            let last: Data = (namespace + end).data
            return first.lexicographicallyPrecedes(last) ? (first, last) : (first + zero, first + zero)
        }
    }

    /// Creates a range from the `key` and `range_end` of an etcd message.
    init(key: Data, end: Data) {
        let start = ByteString(bytes: key)
        self =
            if end.isEmpty {
                .key(start)
            } else if end == Data([0]) {
                .from(key == end ? "" : start)
            } else {
                .from(start, before: ByteString(bytes: end))
            }
    }

    /// Returns the first key after all keys that begin with `prefix`, or nil if there is no such key.
    private static func prefixEnd(_ prefix: ByteString) -> ByteString? {
        guard let last = prefix.data.lastIndex(where: { $0 < 0xFF }) else { return nil }
        return ByteString(bytes: prefix.data[..<last] + [prefix.data[last] + 1])
    }
}
