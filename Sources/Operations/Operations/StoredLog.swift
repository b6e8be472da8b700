internal import Base
internal import MartletPlatformLinux
internal import MartletRaftProto
internal import MartletWAL
internal import Platform
internal import RaftCore

/// The last entries and the state of a write-ahead log, read for offline commands without locking or changing it.
struct StoredLog {
    private(set) var entries: [Entry] = []
    private(set) var hardState: HardState = HardState()
    private(set) var owner: WALMetadata?
    /// The WAL's snapshot record with the highest index.
    private(set) var snapshot: WALSnapshot = WALSnapshot()
    /// The term and index of the WAL's last entry, whether or not `entries` includes it.
    private(set) var end: (term: Term, index: LogIndex) = (.zero, .zero)
    /// The wanted entries that could not be read because they lie in or after a damaged record, or nil if there are
    /// none.
    private(set) var loss: LogLoss?
    /// Whether the WAL ends in the middle of a record. A crash causes that for a write that was never acknowledged, but
    /// so does a disk that loses the end of a file.
    private(set) var isTorn: Bool = false

    /// Reads the WAL up to its first damaged record, skipping the segments that cannot hold requested entries.
    /// - Parameter index: the entries after this index are kept. If it is nil, those after the last snapshot are kept.
    init(_ directory: String, after index: LogIndex?) throws {
        let disk: LinuxDisk = LinuxDisk()
        let names: [SegmentName] = try WriteAheadLog.segmentNames(on: disk, directory)
        var reader: RecordReader = try RecordReader(
            names[(index.flatMap { index in names.lastIndex { $0.index <= index } } ?? 0)...].map { name in
                let path: String = "\(directory)/\(name)"
                return SegmentFile(name: name, path: path, file: try disk.open(path, .read))
            })
        var isDamaged: Bool = false
        do {
            while let record = try reader.next() {
                switch try reader.content(of: record, after: hardState) {
                case .entry(let entry):
                    // An entry overwrites any entries at or after its index, which came from a former leader.
                    while let last = entries.last, last.index >= entry.index { entries.removeLast() }
                    if entry.index > index ?? .zero { entries.append(entry) }
                    end = (entry.term, entry.index)
                case .metadata(let data): owner = try WALMetadata(decoding: data)
                case .state(let state): hardState = state
                case .snapshot(let found):
                    if found.index > snapshot.index { snapshot = found }
                    if index == nil { entries.removeAll { $0.index <= found.index } }
                case .crc: break
                }
            }
            if reader.offset == 0 { throw WALError.emptySegment(file: reader.fileName) }
        } catch let error as WALError {
            if case .disk = error { throw error }
            // If the damage comes before the metadata record, nothing shows whose WAL this is or what it held.
            guard owner != nil else { throw error }
            isDamaged = !error.isRepairable
            isTorn = error.isRepairable
        }
        let kept: LogIndex = max(end.index, snapshot.index, index ?? .zero)
        let hole: WALHole? = try WriteAheadLog.findHole(on: disk, directory: directory)
        // The last segment's name holds the index that follows all earlier segments, so it shows how far the WAL once
        // reached.
        let known: UInt64 = max(hole?.durableIndex.rawValue ?? 0, max(1, names[names.count - 1].index.rawValue) - 1)
        guard isDamaged || known > kept.rawValue else { return }
        isTorn = false
        loss = LogLoss(
            first: kept.rawValue + 1, last: known > kept.rawValue ? known : nil,
            file: "\(directory)/\(reader.fileName)", offset: reader.offset)
    }
}

/// Describes the entries that a damaged WAL has lost, although they were durable and may have been acknowledged.
package struct LogLoss: CustomStringConvertible {
    package let first: UInt64
    /// An index that the WAL is known to have reached, or nil if nothing shows how far it went.
    package let last: UInt64?
    let file: String
    let offset: Int64

    /// Returns a phrase for messages that names the lost entries from index `first` on.
    package func entries(from first: UInt64) -> String {
        last.map { "the entries from \(first) to at least \($0)" } ?? "any entries from \(first) on"
    }

    package var description: String {
        "records are missing or damaged in \(file) at position \(offset): \(entries(from: first)) are lost"
    }
}
