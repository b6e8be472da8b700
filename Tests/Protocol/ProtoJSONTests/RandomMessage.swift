import Base
import MartletEtcdProto
import MartletProtoJSON

/// Makes messages of any type of the catalog in protobuf's binary form, as an encoder would write them.
struct RandomMessage {
    var generator: SeededGenerator

    private static let numbers: [UInt64] = [
        0, 1, 2, 127, 128, 300, 1 << 31 - 1, 1 << 31, 1 << 32 - 1, 1 << 53 + 1, 1 << 63 - 1, 1 << 63, .max,
    ]
    private static let texts = ["", "a", "key", "ü€😀", "\"\\/\n\t\u{1}", "<&>", "\u{2028}", "a long text without end"]

    mutating func make(_ type: MessageCatalog.MessageType, depth: Int = 0) -> [UInt8] {
        var out: [UInt8] = []
        var unions: Set<UInt64> = []
        for field in catalog.fields(of: type) where Bool.random(using: &generator) {
            // At most one member of each oneof.
            if field.isMember, !unions.insert(field.presence).inserted { continue }
            if field.isPacked {
                let values = (0..<Int.random(in: 1...3, using: &generator)).map { _ in number(field.kind) }
                var packed: [UInt8] = []
                for value in values { Wire.appendVarint(value, to: &packed) }
                Wire.appendBytesField(field.number, packed, to: &out)
                continue
            }
            for _ in 0..<(field.isRepeated ? Int.random(in: 1...3, using: &generator) : 1) {
                append(field, depth, to: &out)
            }
        }
        return out
    }

    private mutating func append(_ field: MessageCatalog.Field, _ depth: Int, to out: inout [UInt8]) {
        let isAlwaysWritten = field.isRepeated || field.isMember
        switch field.kind {
        case .message(let inner):
            guard depth < 4 else { return }
            Wire.appendBytesField(field.number, make(inner, depth: depth + 1), to: &out)
        case .string:
            let text = Self.texts.randomElement(using: &generator) ?? ""
            if isAlwaysWritten || !text.isEmpty { Wire.appendBytesField(field.number, text.utf8, to: &out) }
        case .bytes:
            let bytes = (0..<Int.random(in: 0...200, using: &generator)).map { _ in
                UInt8.random(in: .min ... .max, using: &generator)
            }
            if isAlwaysWritten || !bytes.isEmpty { Wire.appendBytesField(field.number, bytes, to: &out) }
        default:
            let value = number(field.kind)
            if isAlwaysWritten || value != 0 { Wire.appendVarintField(field.number, value, to: &out) }
        }
    }

    private mutating func number(_ kind: MessageCatalog.Kind) -> UInt64 {
        let number = Self.numbers.randomElement(using: &generator) ?? 0
        switch kind {
        case .bool: return number & 1
        case .uint32: return number & 0xFFFF_FFFF
        // Negative ones take ten bytes.
        case .int32, .enumeration: return UInt64(bitPattern: Int64(Int32(truncatingIfNeeded: number)))
        default: return number
        }
    }
}
