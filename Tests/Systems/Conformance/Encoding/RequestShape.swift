/// What the fields of the requests that change data are on the wire, as far as one can write them in more than one way.
enum RequestShape: Sendable {
    case range
    case put
    case deleteRange
    case txn
    case compare
    case operation
    case compaction
    case hashKV
    case leaseGrant
    case leaseRevoke
    case alarm

    indirect enum Value: Sendable {
        /// 64 bits.
        case number
        /// True is any number but 0.
        case flag
        /// The lower 32 bits count.
        case enumeration
        case bytes
        case message(RequestShape)
    }

    enum Role: Sendable {
        /// The last occurrence counts; the default value and none are the same.
        case singular
        case repeated
        /// The members of a union are one field, whose last occurrence counts.
        case union
    }

    struct Field: Sendable {
        var number: Int
        var value: Value
        var role = Role.singular
    }

    var fields: [Field] {
        switch self {
        case .range:
            Self.singular([
                .bytes, .bytes, .number, .number, .enumeration, .enumeration, .flag, .flag, .flag, .number, .number,
                .number, .number,
            ])
        case .put: Self.singular([.bytes, .bytes, .number, .flag, .flag, .flag])
        case .deleteRange: Self.singular([.bytes, .bytes, .flag])
        case .txn:
            [
                Field(number: 1, value: .message(.compare), role: .repeated),
                Field(number: 2, value: .message(.operation), role: .repeated),
                Field(number: 3, value: .message(.operation), role: .repeated),
            ]
        case .compare:
            Self.singular([.enumeration, .enumeration, .bytes]) + [
                Field(number: 4, value: .number, role: .union), Field(number: 5, value: .number, role: .union),
                Field(number: 6, value: .number, role: .union), Field(number: 7, value: .bytes, role: .union),
                Field(number: 8, value: .number, role: .union), Field(number: 64, value: .bytes),
            ]
        case .operation:
            [
                Field(number: 1, value: .message(.range), role: .union),
                Field(number: 2, value: .message(.put), role: .union),
                Field(number: 3, value: .message(.deleteRange), role: .union),
                Field(number: 4, value: .message(.txn), role: .union),
            ]
        case .compaction: Self.singular([.number, .flag])
        case .hashKV: Self.singular([.number])
        case .leaseGrant: Self.singular([.number, .number])
        case .leaseRevoke: Self.singular([.number])
        case .alarm: Self.singular([.enumeration, .number, .enumeration])
        }
    }

    /// Numbered from 1.
    private static func singular(_ values: [Value]) -> [Field] {
        values.enumerated().map { Field(number: $0.offset + 1, value: $0.element) }
    }
}
