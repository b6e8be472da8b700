internal import Base
internal import MartletApply
internal import MartletBackend
internal import MartletBolt
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletMemberCore
internal import MartletMembership
internal import MartletRaftProto
internal import MartletSnapshotStore
internal import MartletWAL
public import Platform
internal import RaftCore

/// A full check of a data directory that no server uses: every record of the log, every snapshot file, every page and
/// row of the backend, and their consistency. Changes nothing. `martletutl check` prints the result.
public struct DirectoryCheck {
    public struct Finding: Sendable, Equatable {
        public enum Level: String, Sendable { case ok, warning, problem }
        public var level: Level
        public var text: String
    }

    public private(set) var findings: [Finding] = []
    public var hasProblems: Bool { findings.contains { $0.level == .problem } }

    private let disk: any Disk
    private let configuration: MemberConfiguration
    private var hardState: HardState = HardState()
    private var commit: LogIndex { hardState.commit }
    private var lastIndex = LogIndex.zero
    private var snapshots: [WALSnapshot] = []
    private var hole: WALHole?

    /// - Parameter walDirectory: nil for `member/wal` in the data directory.
    /// - Complexity: O(size of all files).
    public init(_ dataDirectory: String, walDirectory: String? = nil, on disk: any Disk) {
        self.disk = disk
        var configuration = MemberConfiguration()
        configuration.dataDirectory = dataDirectory
        configuration.walDirectory = walDirectory
        self.configuration = configuration
        checkLog()
        checkSnapshots()
        checkBackend()
    }

    private mutating func report(_ level: Finding.Level, _ text: String) {
        findings.append(Finding(level: level, text: text))
    }

    // MARK: Log

    private mutating func checkLog() {
        let directory = configuration.effectiveWALDirectory
        do {
            let names = try WriteAheadLog.segmentNames(on: disk, directory)
            for (a, b) in zip(names, names.dropFirst()) where a.sequence + 1 != b.sequence {
                report(.problem, "log: segment \(a.sequence + 1) is missing between '\(a)' and '\(b)'")
            }
            let segments = try names.map { name in
                let path = "\(directory)/\(name)"
                return SegmentFile(name: name, path: path, file: try disk.open(path, .read))
            }
            hole = try WriteAheadLog.findHole(on: disk, directory: directory)
            var reader = try RecordReader(segments)
            var records = 0
            do throws(WALError) {
                while let record = try reader.next() {
                    records += 1
                    try take(record, reader)
                }
                if reader.offset == 0 { throw .emptySegment(file: reader.fileName) }
            } catch {
                let level: Finding.Level = error.isRepairable ? .warning : .problem
                report(level, "log: \(error)" + (error.isRepairable ? "; a server repairs it at its start" : ""))
            }
            report(
                .ok,
                "log: \(records) records in \(names.count) segments, checksums chain; last entry \(lastIndex), "
                    + "committed \(commit), \(snapshots.count) snapshot records")
        } catch {
            report(.problem, "log: \(error)")
        }
    }

    private mutating func take(_ record: RecordReader.Record, _ reader: RecordReader) throws(WALError) {
        switch try reader.content(of: record, after: hardState) {
        case .entry(let entry): lastIndex = entry.index
        case .state(let state): hardState = state
        case .snapshot(let snapshot): snapshots.append(snapshot)
        case .metadata, .crc: break
        }
    }

    // MARK: Snapshots

    private mutating func checkSnapshots() {
        let snapshotter = Snapshotter(disk: disk, clock: FrozenClock(), directory: configuration.snapshotDirectory)
        let names: [String]
        do { names = try snapshotter.list() } catch { return report(.problem, "snapshots: \(error)") }
        var good = 0
        for name in names {
            do throws(SnapshotError) {
                let metadata = try snapshotter.load(name).metadata
                if snapshots.contains(where: { $0.index == metadata.index && $0.term == metadata.term }) {
                    good += 1
                } else {
                    report(.warning, "snapshots: '\(name)' has no record in the log, so it is not used")
                }
            } catch {
                report(.warning, "snapshots: \(error); a server sets it aside at its start")
            }
        }
        report(.ok, "snapshots: \(good) of \(names.count) files can be used")
    }

    // MARK: Backend

    private mutating func checkBackend() {
        let path = configuration.backendPath
        do {
            if let text = ReplaceableFile(path, on: disk).interruption { return report(.problem, "backend: \(text)") }
            guard try disk.exists(path) else { return report(.problem, "backend: \(path) is missing") }
            if try disk.exists(configuration.damageMarkerPath) {
                report(.problem, "backend: the server has found damage in this file, and its log says where")
            }
            var options = Database.Options()
            options.readOnly = true
            let database = try Database.open(path, on: disk, options: options)
            let problems = try database.check()
            for problem in problems { report(.problem, "backend: \(problem)") }
            let statistics = database.statistics
            if problems.isEmpty {
                report(
                    .ok,
                    "backend: \(statistics.size / Int64(statistics.pageSize)) pages reachable once, in order; "
                        + "\(statistics.bytesInUse) of \(statistics.size) bytes in use")
            }
            try database.close()
            try checkStore(path)
        } catch BoltError.locked {
            report(.problem, "backend: \(path) is in use; stop the server first")
        } catch {
            report(.problem, "backend: \(error)")
        }
    }

    private mutating func checkStore(_ path: String) throws {
        var options = BackendFile.Options()
        options.isReadOnly = true
        let file = try BackendFile.openUntouched(path, on: disk, options: options)
        let version = try DirectoryVersion(try file.schema())
        if let reason = version.refusal(by: ServerVersion.etcd) { report(.problem, "backend: \(reason)") }
        let backend = try BufferedBackend(try file.read())
        let store = try KeyValueStore(backend)
        report(
            .ok,
            "store: revision \(store.currentRevision), compacted at \(store.compactRevision), \(store.liveKeyCount) keys, "
                + "\(store.leaseRecords.count) leases; cluster version \(version.assumed)")
        let index = backend.consistentIndex
        if let hole, hole.durableIndex > index { report(backend.hasOneMember ? .warning : .problem, "log: \(hole)") }
        if index > lastIndex, !snapshots.contains(where: { $0.index >= index }) {
            report(.problem, "store: holds the state up to entry \(index), but the log ends at \(lastIndex)")
        } else if let newest = snapshots.last(where: { $0.index <= commit }), newest.index > index {
            report(.problem, "store: holds the state up to entry \(index), behind the snapshot at \(newest.index)")
        } else {
            report(.ok, "store: holds the state up to entry \(index); \(lastIndex - min(index, lastIndex)) to apply")
        }
        try file.close()
    }
}

/// A clock that stands still. It suffices for `Snapshotter`, which uses a clock only to measure durations.
private struct FrozenClock: Clock {
    func now() -> Instant { Instant(nanoseconds: 0) }
    func unixMilliseconds() -> Int64 { 0 }
}
