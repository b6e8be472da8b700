public import Base

/// Generates request IDs that are unique in the cluster: the low 16 bits of the member's ID, 40 bits of its start time
/// in milliseconds, and an 8-bit counter; the last 48 bits are incremented as one number. (docs/formats/backend.md,
/// "IDs")
public struct RequestIDGenerator: Sendable {
    private let prefix: UInt64
    private var suffix: UInt64

    private static let suffixMask: UInt64 = (1 << 48) - 1

    /// Creates the generator for one run of a member.
    /// - Parameter unixMilliseconds: The member's start time. It must be later than the time in the last ID of any
    ///   earlier run.
    public init(member: MemberID, unixMilliseconds: Int64) {
        assert(member != .none, "another member without an ID would generate the same request IDs")
        prefix = (member.rawValue & 0xFFFF) << 48
        suffix = (UInt64(bitPattern: unixMilliseconds) << 8) & Self.suffixMask
    }

    /// Returns the next ID. It is never 0 unless the low 16 bits of the member's ID are all 0.
    public mutating func next() -> UInt64 {
        suffix = (suffix + 1) & Self.suffixMask
        return prefix | suffix
    }
}
