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
                case .state: commit = try HardState(decoding: reader.buffer, in: record.data).commit
                case .snapshot where index == nil:
                    let covered: LogIndex = try WALSnapshot(decoding: reader.buffer, in: record.data).index
                    entries.removeAll { $0.index <= covered }
                default: break
                }
            }
        } catch let error as WALError where error.isRepairable {
            // A write that a crash has torn was never acknowledged.
        }
    }
}
