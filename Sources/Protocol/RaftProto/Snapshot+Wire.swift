internal import Base
public import MartletEtcdProto
public import RaftCore

// This file encodes raftpb.ConfState { voters = 1; learners = 2; voters_outgoing = 3; learners_next = 4; auto_leave = 5
// }, SnapshotMetadata { conf_state = 1; index = 2; term = 3 } and Snapshot { data = 1; metadata = 2 }. As in etcd up to
// 3.6, lists are not packed, numbers and inner messages are always written, and lists and data only if they are not
// empty.

extension ConfState {
    /// Appends the membership's protobuf encoding, a `raftpb.ConfState`.
    public func encode(to out: inout [UInt8]) {
        for (field, list) in [(1, voters), (2, learners), (3, votersOutgoing), (4, learnersNext)] {
            for id in list { Wire.appendVarintField(field, id.rawValue, to: &out) }
        }
        Wire.appendVarintField(5, autoLeave ? 1 : 0, to: &out)
    }

    /// Decodes a membership.
    /// - Parameter range: the position of the message in `bytes`; nil for all of them.
    public init(decoding bytes: [UInt8], in range: Range<Int>? = nil) throws(WireError) {
        let message = try WireMessage(bytes, in: range)
        self.init(
            voters: try message.elements(1).map { MemberID($0) },
            learners: try message.elements(2).map { MemberID($0) },
            votersOutgoing: try message.elements(3).map { MemberID($0) },
            learnersNext: try message.elements(4).map { MemberID($0) },
            autoLeave: try message.bool(5))
    }
}

extension SnapshotMetadata {
    /// Appends the snapshot metadata's protobuf encoding.
    public func encode(to out: inout [UInt8]) {
        var inner: [UInt8] = []
        confState.encode(to: &inner)
        Wire.appendBytesField(1, inner, to: &out)
        Wire.appendVarintField(2, index.rawValue, to: &out)
        Wire.appendVarintField(3, term.rawValue, to: &out)
    }

    /// Decodes snapshot metadata.
    /// - Parameter range: the position of the message in `bytes`; nil for all of them.
    public init(decoding bytes: [UInt8], in range: Range<Int>? = nil) throws(WireError) {
        let message = try WireMessage(bytes, in: range)
        self.init(index: LogIndex(try message.unsigned(2)), term: Term(try message.unsigned(3)))
        for position in try message.contents(1) { confState = try ConfState(decoding: bytes, in: position) }
    }
}

extension Snapshot {
    /// Appends the snapshot's protobuf encoding.
    public func encode(to out: inout [UInt8]) {
        if !data.isEmpty { Wire.appendBytesField(1, data, to: &out) }
        var inner: [UInt8] = []
        metadata.encode(to: &inner)
        Wire.appendBytesField(2, inner, to: &out)
    }

    /// Decodes a snapshot.
    /// - Parameter range: the position of the message in `bytes`; nil for all of them.
    public init(decoding bytes: [UInt8], in range: Range<Int>? = nil) throws(WireError) {
        let message = try WireMessage(bytes, in: range)
        self.init(data: try message.byteString(1))
        for position in try message.contents(2) { metadata = try SnapshotMetadata(decoding: bytes, in: position) }
    }
}
