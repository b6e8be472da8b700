internal import Base
internal import MartletEtcdProto
internal import MartletRaftProto
package import RaftCore

/// The decoded payload of a WAL record, as returned by `RecordReader.content(of:after:)`.
package enum RecordContent {
    case crc
    case metadata([UInt8])
    case state(HardState)
    case entry(Entry)
    case snapshot(WALSnapshot)
}

extension RecordReader {
    /// Decodes the record that `next` returned last. The checksum does not cover a record's type, so this also refuses
    /// a record whose type is damaged.
    /// - Parameter hardState: the last hard state that was read before the record.
    package func content(of record: Record, after hardState: HardState) throws(WALError) -> RecordContent {
        if let required = record.requiredType, record.type != required.rawValue {
            throw .wrongRecordType(file: fileName, offset: record.offset)
        }
        switch RecordType(rawValue: record.type) {
        case nil: throw .unknownRecordType(file: fileName, offset: record.offset, type: record.type)
        case .crc: return .crc
        case .metadata: return .metadata(Array(buffer[record.data]))
        case .state:
            let state: HardState = try decode(record) { bytes, range throws(WireError) in
                try HardState(decoding: bytes, in: range)
            }
            // An entry whose record type was damaged into `.state` decodes as a hard state of term 0 or 1.
            guard state.term >= min(hardState.term, Term(2)) else {
                throw .wrongRecordType(file: fileName, offset: record.offset)
            }
            return .state(state)
        case .entry:
            let entry: Entry = try decode(record) { bytes, range throws(WireError) in
                try Entry(decoding: bytes, in: range)
            }
            // A hard state of term 2 whose record type was damaged into `.entry` decodes as an empty `confChangeV2`,
            // which no member stores. Higher terms are not valid entry types, so they already fail to decode.
            if entry.type == .confChangeV2, entry.data.isEmpty {
                throw .wrongRecordType(file: fileName, offset: record.offset)
            }
            return .entry(entry)
        case .snapshot:
            let snapshot: WALSnapshot = try decode(record) { bytes, range throws(WireError) in
                try WALSnapshot(decoding: bytes, in: range)
            }
            return .snapshot(snapshot)
        }
    }
}
