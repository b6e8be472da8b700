internal import Base
internal import MartletPlatformLinux
internal import MartletRaftProto
internal import MartletWAL
internal import Platform
internal import RaftCore

/// The end of a write-ahead log, read without a lock and without a change.
struct StoredLog {
    private(set) var entries: [Entry] = []
    private(set) var commit: LogIndex = .zero
    private(set) var owner: WALMetadata?
    /// The snapshot with the highest index.
    private(set) var snapshot: WALSnapshot = WALSnapshot()
    /// Of the last entry, whether it is kept or not.
    private(set) var end: (term: Term, index: LogIndex) = (.zero, .zero)

    /// - Parameter index: the entries behind it are kept; nil for those behind the last snapshot.
    init(_ directory: String, after index: LogIndex?) throws {
        let disk: LinuxDisk = LinuxDisk()
        var reader: RecordReader = try RecordReader(
            WriteAheadLog.segmentNames(on: disk, directory).map { name in
                let path: String = "\(directory)/\(name)"
                return SegmentFile(name: name, path: path, file: try disk.open(path, .read))
            })
        do {
            while let record = try reader.next() {
                switch RecordType(rawValue: record.type) {
                case .entry:
                    let entry: Entry = try Entry(decoding: reader.buffer, in: record.data)
                    // It replaces those of a former leader.
                    while let last = entries.last, last.index >= entry.index { entries.removeLast() }
                    if entry.index > index ?? .zero { entries.append(entry) }
                    end = (entry.term, entry.index)
                case .metadata: owner = try WALMetadata(decoding: Array(reader.buffer[record.data]))
                case .state: commit = try HardState(decoding: reader.buffer, in: record.data).commit
                case .snapshot:
                    let found: WALSnapshot = try WALSnapshot(decoding: reader.buffer, in: record.data)
                    if found.index > snapshot.index { snapshot = found }
                    if index == nil { entries.removeAll { $0.index <= found.index } }
                default: break
                }
            }
        } catch let error as WALError where error.isRepairable {
            // A write that a crash has torn was never acknowledged.
        }
    }
}
