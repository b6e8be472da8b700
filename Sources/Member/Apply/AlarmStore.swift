public import Base
public import MartletBackend
public import MartletEtcdProto
public import MartletMVCC

/// The kind of an alarm. Unknown values are stored and listed unchanged.
public struct AlarmKind: RawRepresentable, Sendable, Hashable {
    public var rawValue: Int32

    public init(rawValue: Int32) { self.rawValue = rawValue }

    public static let none = AlarmKind(rawValue: 0)
    /// A member's backend has exceeded its quota: requests that need space are refused.
    public static let noSpace = AlarmKind(rawValue: 1)
    /// The members' data differ: all changes are refused.
    public static let corrupt = AlarmKind(rawValue: 2)
}

/// An alarm that one member has raised, identified by that member and its kind.
public struct Alarm: Sendable, Hashable {
    public var member: MemberID
    public var kind: AlarmKind

    public init(member: MemberID, kind: AlarmKind) {
        self.member = member
        self.kind = kind
    }

    /// Decodes an `AlarmMember`, the form in responses and the key in bucket `alarm`.
    public init(decoding bytes: [UInt8]) throws(WireError) {
        let message = try WireMessage(bytes)
        self.init(
            member: MemberID(try message.unsigned(1)),
            kind: AlarmKind(rawValue: Int32(truncatingIfNeeded: try message.unsigned(2))))
    }

    public var encoded: [UInt8] {
        var out: [UInt8] = []
        if member != .none { Wire.appendVarintField(1, member.rawValue, to: &out) }
        if kind != .none { Wire.appendVarintField(2, UInt64(bitPattern: Int64(kind.rawValue)), to: &out) }
        return out
    }
}

/// The raised alarms, as stored in bucket `alarm`. The applier consults them to refuse requests.
public struct AlarmStore: Sendable {
    /// The raised alarms, ordered by kind and then by member.
    public private(set) var all: [Alarm] = []

    /// Reads the alarms of a backend.
    public init(_ backend: BufferedBackend) throws(StoreError) {
        var alarms: [Alarm] = []
        do throws(BackendError) {
            for row in try backend.items(in: .alarm) {
                do throws(WireError) { alarms.append(try Alarm(decoding: row.key)) } catch {
                    throw .malformedRow(bucket: "alarm", key: row.key, reason: "\(error)")
                }
            }
        } catch {
            throw .backend(error)
        }
        all = alarms
        sort()
    }

    /// Whether any member has raised an alarm of this kind.
    public func contains(_ kind: AlarmKind) -> Bool { all.contains { $0.kind == kind } }

    public func contains(_ kind: AlarmKind, of member: MemberID) -> Bool {
        all.contains(Alarm(member: member, kind: kind))
    }

    mutating func raise(_ alarm: Alarm, storingIn backend: BufferedBackend) {
        guard !all.contains(alarm) else { return }
        all.append(alarm)
        sort()
        backend.put(alarm.encoded, [], in: .alarm)
    }

    /// Removes an alarm, in memory and in the backend.
    /// - Returns: whether the alarm had been raised.
    mutating func clear(_ alarm: Alarm, storingIn backend: BufferedBackend) -> Bool {
        guard let position = all.firstIndex(of: alarm) else { return false }
        all.remove(at: position)
        backend.delete(alarm.encoded, in: .alarm)
        return true
    }

    private mutating func sort() {
        all.sort { $0.kind != $1.kind ? $0.kind.rawValue < $1.kind.rawValue : $0.member < $1.member }
    }
}
