public import Base
package import MartletEtcdProto
internal import MartletRaftProto
public import RaftCore

/// The type of a record, with walpb's raw values.
package enum RecordType: Int64, Sendable {
    case metadata = 1
    case entry = 2
    case state = 3
    case crc = 4
    case snapshot = 5
}

/// The member that owns the log: in the head of every segment, as `Metadata { NodeID = 1; ClusterID = 2 }`.
public struct WALMetadata: Hashable, Sendable {
    public var memberID: MemberID
    public var clusterID: ClusterID

    public init(memberID: MemberID, clusterID: ClusterID) {
        self.memberID = memberID
        self.clusterID = clusterID
    }

    package func encoded() -> [UInt8] {
        var out: [UInt8] = []
        Wire.appendVarintField(1, memberID.rawValue, to: &out)
        Wire.appendVarintField(2, clusterID.rawValue, to: &out)
        return out
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        let message = try WireMessage(bytes)
        self.init(memberID: MemberID(try message.unsigned(1)), clusterID: ClusterID(try message.unsigned(2)))
    }
}

/// The record of a raft snapshot: a point from which the log can be read, as
/// `Snapshot { index = 1; term = 2; conf_state = 3 }`.
public struct WALSnapshot: Hashable, Sendable {
    public var index: LogIndex
    public var term: Term
    /// The membership at `index`; nil in logs of 3.4 and in the first record of a log.
    public var confState: ConfState?

    public init(index: LogIndex = .zero, term: Term = .zero, confState: ConfState? = nil) {
        self.index = index
        self.term = term
        self.confState = confState
    }

    package func encode(to out: inout [UInt8]) {
        Wire.appendVarintField(1, index.rawValue, to: &out)
        Wire.appendVarintField(2, term.rawValue, to: &out)
        if let confState {
            var inner: [UInt8] = []
            confState.encode(to: &inner)
            Wire.appendBytesField(3, inner, to: &out)
        }
    }

    package init(decoding bytes: [UInt8], in range: Range<Int>) throws(WireError) {
        let message = try WireMessage(bytes, in: range)
        self.init(index: LogIndex(try message.unsigned(1)), term: Term(try message.unsigned(2)))
        for position in try message.contents(3) { confState = try ConfState(decoding: bytes, in: position) }
    }
}
