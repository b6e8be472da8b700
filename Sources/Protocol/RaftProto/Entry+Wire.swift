public import Base
public import MartletEtcdProto
public import RaftCore

// This file encodes raftpb.Entry { Type = 1; Term = 2; Index = 3; Data = 4 } and raftpb.HardState { term = 1; vote = 2;
// commit = 3 }. The encoding is that of etcd up to 3.6, because these bytes are checksummed and compared: numbers are
// written even if they are zero, and data only if it is not empty. The decoder also accepts the encoding of 3.7, which
// omits unset fields.

extension Entry {
    /// The number of bytes that `encode(to:)` appends. O(1).
    @inlinable public var wireSize: Int {
        headerWireSize + (data.isEmpty ? 0 : Wire.bytesFieldSize(4, data.count))
    }

    @usableFromInline var headerWireSize: Int {
        4 + Wire.varintSize(term.rawValue) + Wire.varintSize(index.rawValue)
    }

    /// Appends the entry's encoding without the contents of `data`, which a streaming writer then adds without a copy.
    @inlinable public func encodeHeader(to out: inout [UInt8]) {
        Wire.appendVarintField(1, UInt64(type.rawValue), to: &out)
        Wire.appendVarintField(2, term.rawValue, to: &out)
        Wire.appendVarintField(3, index.rawValue, to: &out)
        if !data.isEmpty { Wire.appendBytesHeader(4, count: data.count, to: &out) }
    }

    /// Appends the entry's complete protobuf encoding.
    @inlinable public func encode(to out: inout [UInt8]) {
        let start = out.count
        encodeHeader(to: &out)
        out.append(contentsOf: data)
        assert(out.count - start == wireSize, "the entry has \(out.count - start) bytes, not \(wireSize)")
    }

    /// Decodes an entry.
    /// - Parameter range: the position of the message in `bytes`; nil for all of them.
    public init(decoding bytes: [UInt8], in range: Range<Int>? = nil) throws(WireError) {
        self.init(term: .zero, index: .zero)
        data = Array(bytes[try decodeHeader(range ?? bytes.indices, of: bytes.span)])
    }

    /// Decodes all fields except `data`, which a streaming reader copies itself.
    /// - Returns: the position of the data in `bytes`; empty if there is none.
    package mutating func decodeHeader(_ range: Range<Int>, of bytes: Span<UInt8>) throws(WireError) -> Range<Int> {
        var cursor = WireCursor(range)
        var position = range.lowerBound..<range.lowerBound
        while let (field, value) = try cursor.next(in: bytes) {
            switch field {
            case 1:
                let raw = try value.unsigned(field)
                guard raw <= 2, let known = EntryType(rawValue: UInt8(raw)) else { throw .outOfRange(field: field) }
                type = known
            case 2: term = Term(try value.unsigned(field))
            case 3: index = LogIndex(try value.unsigned(field))
            case 4: position = try value.bytes(field)
            default: break
            }
        }
        return position
    }
}

extension HardState {
    /// Appends the hard state's protobuf encoding.
    public func encode(to out: inout [UInt8]) {
        Wire.appendVarintField(1, term.rawValue, to: &out)
        Wire.appendVarintField(2, vote.rawValue, to: &out)
        Wire.appendVarintField(3, commit.rawValue, to: &out)
    }

    /// Decodes a hard state.
    /// - Parameter range: the position of the message in `bytes`; nil for all of them.
    public init(decoding bytes: [UInt8], in range: Range<Int>? = nil) throws(WireError) {
        let message = try WireMessage(bytes, in: range)
        self.init(
            term: Term(try message.unsigned(1)), vote: MemberID(try message.unsigned(2)),
            commit: LogIndex(try message.unsigned(3)))
    }
}
