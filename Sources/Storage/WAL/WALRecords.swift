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

/// Identifies the member and the cluster that own a WAL. The head of every segment stores it as
/// `Metadata { NodeID = 1; ClusterID = 2 }`.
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

/// The WAL's record of a raft snapshot, which marks a point from which the log can be read. It is stored as
/// `Snapshot { index = 1; term = 2; conf_state = 3 }`.
public struct WALSnapshot: Hashable, Sendable {
    public var index: LogIndex
    public var term: Term
    /// The membership at `index`. It is nil in logs of etcd 3.4 and in a log's first snapshot record.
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
