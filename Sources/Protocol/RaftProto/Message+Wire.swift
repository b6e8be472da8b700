internal import Base
public import MartletEtcdProto
public import RaftCore

// This file encodes raftpb.Message { type = 1; to = 2; from = 3; term = 4; logTerm = 5; index = 6; entries = 7; commit
// = 8; snapshot = 9; reject = 10; rejectHint = 11; context = 12; vote = 13; responses = 14 }. As in etcd up to 3.6,
// numbers and the snapshot are always written, and the context only if it is not empty. `vote` and `responses` are not
// encoded, because only local messages use them.

extension Message {
    /// Appends this message's protobuf encoding, for sending to a peer. Traps if raft uses the message's type only
    /// within a node.
    public func encode(to out: inout [UInt8]) {
        precondition(!type.isLocal, "\(type) is local and cannot be sent to a peer")
        Wire.appendVarintField(1, UInt64(type.rawValue), to: &out)
        Wire.appendVarintField(2, to.rawValue, to: &out)
        Wire.appendVarintField(3, from.rawValue, to: &out)
        Wire.appendVarintField(4, term.rawValue, to: &out)
        Wire.appendVarintField(5, logTerm.rawValue, to: &out)
        Wire.appendVarintField(6, index.rawValue, to: &out)
        for entry in entries {
            Wire.appendBytesHeader(7, count: entry.wireSize, to: &out)
            entry.encode(to: &out)
        }
        Wire.appendVarintField(8, commit.rawValue, to: &out)
        var inner: [UInt8] = []
        (snapshot ?? Snapshot()).encode(to: &inner)
        Wire.appendBytesField(9, inner, to: &out)
        Wire.appendVarintField(10, reject ? 1 : 0, to: &out)
        Wire.appendVarintField(11, rejectHint.rawValue, to: &out)
        if !context.isEmpty { Wire.appendBytesField(12, context, to: &out) }
    }

    /// The encoded empty snapshot that etcd up to 3.6 puts into every message. It is recognised by its bytes, because
    /// decoding it would take longer than decoding the rest of most messages.
    private static let emptySnapshot: [UInt8] = [0x12, 8, 0x0A, 2, 0x28, 0, 0x10, 0, 0x18, 0]

    /// Decodes a message from a peer. Older peers add an empty snapshot to every message; it is decoded as nil.
    /// - Throws: `.outOfRange(field: 1)` for an unknown message type.
    public init(decoding bytes: [UInt8], in range: Range<Int>? = nil) throws(WireError) {
        // A message without the type field has type 0.
        self.init(type: .hup)
        var cursor = WireCursor(range ?? bytes.indices)
        while let (field, value) = try cursor.next(in: bytes.span) {
            switch field {
            case 1:
                let raw = try value.unsigned(field)
                guard let small = UInt8(exactly: raw), let known = MessageType(rawValue: small) else {
                    throw .outOfRange(field: field)
                }
                type = known
            case 2: to = MemberID(try value.unsigned(field))
            case 3: from = MemberID(try value.unsigned(field))
            case 4: term = Term(try value.unsigned(field))
            case 5: logTerm = Term(try value.unsigned(field))
            case 6: index = LogIndex(try value.unsigned(field))
            case 7: entries.append(try Entry(decoding: bytes, in: value.bytes(field)))
            case 8: commit = LogIndex(try value.unsigned(field))
            case 9:
                let range = try value.bytes(field)
                let isEmpty = bytes[range].elementsEqual(Self.emptySnapshot)
                let decoded = try isEmpty ? Snapshot() : Snapshot(decoding: bytes, in: range)
                snapshot = decoded.isEmpty ? nil : decoded
            case 10: reject = try value.unsigned(field) != 0
            case 11: rejectHint = LogIndex(try value.unsigned(field))
            case 12: context = Array(bytes[try value.bytes(field)])
            default: break
            }
        }
    }
}
