import Base
import MartletEtcdProto

/// Writes a request anew in a form that its encoder would not have chosen.
///
/// With undisputed oddities only, every decoder gets the same request from it as from the form that it was given.
struct OddWriter {
    private var random: SeededGenerator
    /// What it may do.
    var allowed: Set<Oddity>
    /// What it has done to the last message.
    private(set) var used: Set<Oddity> = []
    /// One of so many chances is taken.
    private var rarity = 4

    init(seed: UInt64, allowed: Set<Oddity>) {
        random = SeededGenerator(seed: seed)
        self.allowed = allowed
    }

    /// - Parameter message: in canonical form.
    mutating func rewrite(_ message: [UInt8], as shape: RequestShape) throws(WireError) -> [UInt8] {
        used = []
        rarity = [2, 4, 8, 20].randomElement(using: &random) ?? 4
        return try rewrite(message, message.indices, as: shape)
    }

    /// A field as it is written. Those that must keep their order have the same group.
    private struct Piece {
        var group: Int
        var bytes: [UInt8]
    }

    private mutating func rewrite(
        _ message: [UInt8], _ range: Range<Int>, as shape: RequestShape
    ) throws(WireError) -> [UInt8] {
        var pieces: [Piece] = []
        var cursor = WireCursor(range)
        var present: Set<Int> = []
        while let (number, value) = try cursor.next(in: message.span) {
            guard let field = shape.fields.first(where: { $0.number == number }) else {
                preconditionFailure("\(shape) has no field \(number)")
            }
            present.insert(number)
            let group = Self.group(of: field)
            pieces += decoys(of: field).map { Piece(group: group, bytes: $0) }
            pieces.append(Piece(group: group, bytes: try rewrite(value, of: message, as: field)))
        }
        for field in shape.fields where field.role == .singular && !present.contains(field.number) {
            let isRangeEnd: Bool =
                switch (shape, field.number) {
                case (.range, 2), (.deleteRange, 2), (.compare, 64): true
                default: false
                }
            guard use(isRangeEnd ? .emptyRangeEnd : .emptyField) else { continue }
            let bytes = Self.isLengthDelimited(field.value) ? bytesField(field.number, []) : varintField(field, 0)
            pieces.append(Piece(group: field.number, bytes: bytes))
        }
        pieces.sort { $0.group < $1.group }
        if pieces.count > 1, use(.shuffledFields) { shuffle(&pieces) }
        for oddity in [Oddity.unknownField, .highNumber, .looseGroup] where use(oddity) {
            let piece = Piece(group: 0, bytes: unknownField(oddity, depth: 3))
            pieces.insert(piece, at: random.next(below: pieces.count + 1))
        }
        return pieces.flatMap(\.bytes)
    }

    private mutating func rewrite(
        _ value: WireValue, of message: [UInt8], as field: RequestShape.Field
    ) throws(WireError) -> [UInt8] {
        switch (field.value, value) {
        case (.message(let shape), .bytes(let range)):
            bytesField(field.number, try rewrite(message, range, as: shape))
        case (.bytes, .bytes(let range)): bytesField(field.number, message[range])
        case (_, .varint(let number)): varintField(field, number)
        default: preconditionFailure("field \(field.number) has another wire type")
        }
    }

    private mutating func use(_ oddity: Oddity) -> Bool {
        guard allowed.contains(oddity), random.chance(1, in: oddity.isDisputed ? rarity * 20 : rarity) else {
            return false
        }
        used.insert(oddity)
        return true
    }

    // MARK: Order

    private static func group(of field: RequestShape.Field) -> Int {
        // The lowest numbers of the two unions.
        guard field.role == .union else { return field.number }
        if case .message = field.value { return 1 }
        return 4
    }

    /// Any order that keeps the one inside each group.
    private mutating func shuffle(_ pieces: inout [Piece]) {
        var queues: [Int: ArraySlice<Piece>] = [:]
        for piece in pieces { queues[piece.group, default: []].append(piece) }
        let order = pieces.map(\.group).shuffled(using: &random)
        pieces = order.compactMap { queues[$0]?.popFirst() }
    }

    // MARK: Known fields

    private static func isLengthDelimited(_ value: RequestShape.Value) -> Bool {
        switch value {
        case .bytes, .message: true
        case .number, .flag, .enumeration: false
        }
    }

    /// Occurrences before the one that counts.
    private mutating func decoys(of field: RequestShape.Field) -> [[UInt8]] {
        var decoys: [[UInt8]] = []
        if case .message = field.value {
            guard field.role == .union else { return [] }
            // A range, put or delete of one key. What it leaves behind where members are merged does no harm.
            let key: [UInt8] = [0x0A, 1, 0x64]
            if use(.repeatedMember) { decoys.append(bytesField(field.number, field.number == 4 ? [] : key)) }
            if use(.otherMember) { decoys.append(bytesField(field.number == 2 ? 1 : 2, key)) }
            return decoys
        }
        let isBytes = Self.isLengthDelimited(field.value)
        if use(.repeatedField) {
            decoys.append(
                isBytes
                    ? bytesField(field.number, (0..<random.next(below: 4)).map { _ in 0x7A })
                    : varintField(field, UInt64(random.next(below: 3))))
        }
        guard field.role == .singular else {
            if use(.repeatedField) {
                decoys.append(tag([4, 5, 6, 8].randomElement(using: &random) ?? 4, 0) + varint(3))
            }
            return decoys
        }
        if use(.otherWireType) {
            decoys.append(
                isBytes
                    ? tag(field.number, 0) + varint(7)
                    : random.chance(1, in: 2) ? bytesField(field.number, [1]) : tag(field.number, 5) + [1, 0, 0, 0])
        }
        if use(.aliasedNumber) {
            let number = field.number + (1 + random.next(below: 4)) << 32
            decoys.append(isBytes ? bytesField(number, [0x7A]) : tag(number, 0) + varint(1))
        }
        return decoys
    }

    private mutating func varintField(_ field: RequestShape.Field, _ value: UInt64) -> [UInt8] {
        var value = value
        switch field.value {
        case .flag where value != 0:
            if use(.wideValue) { value = [2, 1 << 31, 1 << 32, 1 << 63, .max].randomElement(using: &random) ?? 2 }
        case .enumeration:
            if use(.wideValue) { value = value & 0xFFFF_FFFF | random.next() << 32 }
        default: break
        }
        let head = tag(field.number, 0)
        if use(.overfullVarint) {
            // Bits 64 to 69 are in the tenth byte.
            let last = UInt8(value >> 63) | UInt8(1 + random.next(below: 63)) << 1
            return head + Self.padded(value, to: 10).dropLast() + [last]
        }
        return head + varint(value)
    }

    private mutating func bytesField(_ number: Int, _ content: some Collection<UInt8>) -> [UInt8] {
        tag(number, 2) + varint(UInt64(content.count)) + content
    }

    // MARK: Unknown fields

    private mutating func unknownField(_ oddity: Oddity, depth: Int) -> [UInt8] {
        let number =
            switch oddity {
            case .highNumber:
                [1 << 29, 1 << 30, (1 << 31) - 1, 1 << 32 + 1000].randomElement(using: &random) ?? 1 << 29
            default: [200, 1000, 19_000, (1 << 29) - 1].randomElement(using: &random) ?? 200
            }
        if oddity == .looseGroup {
            return random.chance(1, in: 2)
                ? tag(number, 3) + tag(7, 4)
                : tag(number, 3) + [0, 5] + tag(number, 4)
        }
        switch random.next(below: depth > 0 ? 6 : 4) {
        case 0: return tag(number, 0) + varint(random.next() >> UInt64(random.next(below: 64)))
        case 1: return tag(number, 1) + (0..<8).map { UInt8($0) }
        case 2: return bytesField(number, (0..<random.next(below: 20)).map { UInt8($0) })
        case 3: return tag(number, 5) + [0xFF, 0, 0xFF, 0]
        default:
            var content: [UInt8] = []
            for _ in 0..<random.next(below: 3) { content += unknownField(.unknownField, depth: depth - 1) }
            // Seldom very deep, and shallower than any decoder's limit.
            if depth == 3, random.chance(1, in: 20) {
                for _ in 0..<90 { content = tag(5, 3) + content + tag(5, 4) }
            }
            return tag(number, 3) + content + tag(number, 4)
        }
    }

    // MARK: Varints

    private mutating func tag(_ number: Int, _ wireType: UInt64) -> [UInt8] {
        let value = UInt64(number) << 3 | wireType
        let size = Wire.varintSize(value)
        if use(.longTag) { return Self.padded(value, to: max(size, 6 + random.next(below: 5))) }
        guard size < 5, use(.longVarint) else { return Self.padded(value, to: size) }
        return Self.padded(value, to: size + 1 + random.next(below: 5 - size))
    }

    private mutating func varint(_ value: UInt64) -> [UInt8] {
        let size = Wire.varintSize(value)
        guard size < 10, use(.longVarint) else { return Self.padded(value, to: size) }
        return Self.padded(value, to: size + 1 + random.next(below: 10 - size))
    }

    private static func padded(_ value: UInt64, to count: Int) -> [UInt8] {
        (0..<count).map { index in
            // A shift by 70 bits does not come up: ten bytes are the most.
            UInt8(truncatingIfNeeded: value >> UInt64(7 * index)) & 0x7F | (index < count - 1 ? 0x80 : 0)
        }
    }
}
