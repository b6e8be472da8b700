internal import Base
internal import MartletBackend
internal import MartletEtcdProto
internal import RaftCore

/// The log entry by which a start records that it bumps the revision, so that the next start can finish the bump after
/// a crash. Format: docs/formats/wal.md, "A forced start".
///
/// The entry is a compaction at the new revision, without the ID that every proposed request has. Applied in the
/// ordinary way, by any program, it has no effect, because that revision lies in the future.
struct BumpEntry {
    /// The largest size of the entry's data: the revision's varint, with the tags and lengths.
    private static let maxBytes: Int = 16

    let revision: Int64

    init(revision: Int64) { self.revision = revision }

    /// Fails if `entry` is not a bump entry.
    init?(_ entry: Entry) {
        guard entry.type == .normal, entry.data.count <= Self.maxBytes,
            case .request(.compaction, let range)? = (try? InternalRequest(entry.data))?.body,
            let command = try? CompactionCommand(entry.data, at: range),
            (1..<RowKey.mainLimit).contains(command.revision)
        else { return nil }
        revision = command.revision
        guard data == entry.data else { return nil }
    }

    /// The entry without its index and term.
    var entry: Entry { Entry(term: .zero, index: .zero, data: data) }

    private var data: [UInt8] {
        var compaction: [UInt8] = []
        Wire.appendVarintField(1, UInt64(revision), to: &compaction)
        var request: [UInt8] = []
        Wire.appendBytesHeader(InternalRequest.Kind.compaction.rawValue, count: compaction.count, to: &request)
        request += compaction
        // The header is empty. etcd panics at a request that has none.
        Wire.appendBytesHeader(InternalRequest.headerField, count: 0, to: &request)
        return request
    }
}
