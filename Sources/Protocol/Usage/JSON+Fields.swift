package import Base

extension JSON {
    package static func fields(_ members: KeyValuePairs<String, JSON>) -> JSON {
        .object(members.map { Member($0.key, $0.value) })
    }

    package static func integer(_ value: some BinaryInteger) -> JSON { .number("\(value)") }

    package static func base64(_ bytes: some Sequence<UInt8>) -> JSON {
        let source: [UInt8] = Array(bytes)
        var text: [UInt8] = []
        Base64.encode(source.span, to: &text)
        return .string(String(decoding: text, as: UTF8.self))
    }

    /// The value as a non-negative integer, or nil if it is not one or is so large that sums of counts could overflow.
    var count: Int? { unsigned.flatMap { $0 < 1 << 50 ? Int($0) : nil } }

    var decodedBase64: [UInt8]? {
        guard let text = string.map({ Array($0.utf8) }) else { return nil }
        var bytes: [UInt8] = []
        return Base64.decode(text.span, to: &bytes) ? bytes : nil
    }
}
