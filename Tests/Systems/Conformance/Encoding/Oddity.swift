/// What is odd about the bytes of a message that can be decoded nevertheless.
enum Oddity: String, CaseIterable, Sendable {
    // MARK: The same to every etcd, so the request says what it says without them.

    /// A field that is there with its default value.
    case emptyField
    /// A `range_end` that is there but empty. Up to 3.6 an etcd that reads it for its own answer takes it for "to the
    /// end"; what it logs is the same as without.
    case emptyRangeEnd
    /// Another value of a singular field before the one that counts.
    case repeatedField
    /// Fields that do not ascend.
    case shuffledFields
    /// A field that no version knows, of any wire type, groups included.
    case unknownField
    /// More bytes than needed for a value, a tag (up to five) or a length.
    case longVarint
    /// Bits that a flag or an enum does not have.
    case wideValue

    // MARK: Refused by some etcds, or read in another way.

    /// A known field with a wire type that it cannot have, before the true one; numbers in packed form, too.
    case otherWireType
    /// A tag of more than five bytes: Go takes it, other libraries do not.
    case longTag
    /// A number of 2^29 or more for an unknown field.
    case highNumber
    /// A number of 2^32 and more whose lower bits are those of a known field, before the true one.
    case aliasedNumber
    /// A varint of ten bytes with more than 64 bits.
    case overfullVarint
    /// Another member of an operation's union before the one that counts.
    case otherMember
    /// The same member of an operation's union twice.
    case repeatedMember
    /// A group whose end has another number, or that holds a field of number 0.
    case looseGroup

    /// Whether a server may refuse a request because of it.
    var isDisputed: Bool {
        switch self {
        case .emptyField, .emptyRangeEnd, .repeatedField, .shuffledFields, .unknownField, .longVarint, .wideValue:
            false
        case .otherWireType, .longTag, .highNumber, .aliasedNumber, .overfullVarint, .otherMember, .repeatedMember,
            .looseGroup:
            true
        }
    }

    static let undisputed = Set(allCases.filter { !$0.isDisputed })
}
