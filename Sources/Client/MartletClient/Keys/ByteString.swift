#if canImport(FoundationEssentials)
    public import FoundationEssentials
#else
    public import Foundation
#endif

/// A key or a value: any bytes, ordered as the server orders keys. A literal stands for its UTF-8.
public struct ByteString: Sendable, Hashable, Comparable, ExpressibleByStringInterpolation, CustomStringConvertible {
    /// The bytes.
    public var data: Data

    /// The UTF-8 of a text.
    public init(_ text: some StringProtocol) { data = Data(text.utf8) }

    /// These bytes.
    public init(bytes: some Sequence<UInt8>) { data = bytes as? Data ?? Data(bytes) }

    public init(stringLiteral text: String) { self.init(text) }

    /// A value as JSON, with sorted keys, so that equal values have equal bytes.
    public init(encoding value: some Encodable) throws {
        let encoder: JSONEncoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        data = try encoder.encode(value)
    }

    /// The value of which these bytes are the JSON.
    public func decode<Value: Decodable>(as type: Value.Type = Value.self) throws -> Value {
        try JSONDecoder().decode(type, from: data)
    }

    /// The bytes as text; what is not UTF-8 is replaced.
    public var description: String { String(decoding: data, as: UTF8.self) }

    /// Hashes all bytes; `Data` stops after 80, and keys often differ only behind those.
    public func hash(into hasher: inout Hasher) {
        hasher.combine(data.count)
        // SAFETY: the bytes are read inside the closure.
        data.withUnsafeBytes { hasher.combine(bytes: $0) }
    }

    public static func < (a: ByteString, b: ByteString) -> Bool { a.data.lexicographicallyPrecedes(b.data) }

    /// One after the other.
    public static func + (a: ByteString, b: ByteString) -> ByteString { ByteString(bytes: a.data + b.data) }
}

/// One key, or several in a row. A literal stands for that one key.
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

    /// Every key.
    public static let all: KeyRange = .from("")

    /// One key.
    public static func key(_ key: ByteString) -> KeyRange { KeyRange(key, .single) }

    /// The keys that begin with a prefix.
    public static func prefix(_ prefix: ByteString) -> KeyRange {
        KeyRange(prefix, prefixEnd(prefix).map(End.before) ?? .open)
    }

    /// A key and all behind it.
    public static func from(_ start: ByteString) -> KeyRange { KeyRange(start, .open) }

    /// The keys from `start` on that come before `end`.
    public static func from(_ start: ByteString, before end: ByteString) -> KeyRange { KeyRange(start, .before(end)) }

    /// As requests have it: an empty end is one key, and a zero byte is no end.
    package func bounds(in namespace: ByteString = "") -> (key: Data, end: Data) {
        let key = (namespace + start).data
        let zero = Data([0])
        let first: Data = key.isEmpty ? zero : key
        switch end {
        case .single: return (key, Data())
        case .open: return (first, Self.prefixEnd(namespace)?.data ?? zero)
        case .before(let end):
            // An empty range must not be spelled like one of the other two.
            let last: Data = (namespace + end).data
            return first.lexicographicallyPrecedes(last) ? (first, last) : (first + zero, first + zero)
        }
    }

    /// The range that has these bounds.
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

    /// The first key behind all that have a prefix; nil if there is none.
    private static func prefixEnd(_ prefix: ByteString) -> ByteString? {
        guard let last = prefix.data.lastIndex(where: { $0 < 0xFF }) else { return nil }
        return ByteString(bytes: prefix.data[..<last] + [prefix.data[last] + 1])
    }
}
