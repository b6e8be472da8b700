import Base
import MartletPlatformLinux
import MartletWAL
import Platform
import PlatformSim
import RaftCore

/// Opens a log as a member does.
///
/// Behind an even first byte, the input is a segment. Behind an odd one it is a list of records, which get valid frames
/// and checksums here: a byte each for type and length, then the data. A checksum record begins a segment, and its data
/// are the index in that segment's name.
enum WALTarget: FuzzTarget {
    static func seeds() throws -> [[UInt8]] {
        let disk: SimDisk = SimDisk()
        var options: WriteAheadLog.Options = .init()
        options.segmentSize = 640
        let log: WriteAheadLog = try WriteAheadLog.create(
            on: disk, clock: LinuxClock(), directory: "wal",
            metadata: WALMetadata(memberID: MemberID(1), clusterID: ClusterID(2)), options: options)
        var seeds: [[UInt8]] = []
        for index in (1...8).map({ LogIndex(UInt64($0)) }) {
            // An ID of full length gives libFuzzer a large number to copy into other fields.
            let state: HardState = HardState(term: Term(2), vote: MemberID(.max), commit: index)
            let entry: Entry = Entry(term: Term(2), index: index, data: [UInt8](repeating: 7, count: 20))
            _ = try log.save(hardState: state, entries: [entry], sync: true)
            guard index == LogIndex(2) || index == LogIndex(8) else { continue }
            let members: ConfState = ConfState(voters: [MemberID(1)], learners: [MemberID(3)])
            _ = try log.saveSnapshot(WALSnapshot(index: index, term: Term(2), confState: members))
            seeds.append(try [0] + disk.contents(of: path(0, .zero)))
            seeds.append(try [1] + records(on: disk))
        }
        return seeds
    }

    static func read(_ input: [UInt8]) throws {
        guard let form = input.first else { throw Refusal() }
        let disk: SimDisk = SimDisk()
        if form.isMultiple(of: 2) {
            try disk.install(Array(input.dropFirst()), at: path(0, .zero))
        } else {
            try install(records: input.dropFirst(), on: disk)
        }
        _ = try WriteAheadLog.findHole(on: disk, directory: "wal")
        let snapshots: [WALSnapshot] = try WriteAheadLog.validSnapshots(on: disk, directory: "wal", reaching: .max)
        _ = try WriteAheadLog.repair(on: disk, directory: "wal")
        let start: WALSnapshot = snapshots.last ?? WALSnapshot()
        let first: WALContents = try contents(on: disk, at: start)
        let second: WALContents? = try? contents(on: disk, at: start)
        precondition(second?.entries == first.entries && second?.hardState == first.hardState, "open changed the log")
    }

    private static func contents(on disk: SimDisk, at start: WALSnapshot) throws -> WALContents {
        let (log, contents) = try WriteAheadLog.open(on: disk, clock: LinuxClock(), directory: "wal", at: start)
        try log.close()
        return contents
    }

    private static func path(_ sequence: UInt64, _ index: LogIndex) -> String {
        "wal/\(SegmentName(sequence: sequence, index: index))"
    }

    private static func records(on disk: SimDisk) throws -> [UInt8] {
        var list: [UInt8] = []
        for name in try WriteAheadLog.segmentNames(on: disk, "wal") {
            let file: any DiskFile = try disk.open("wal/\(name)", .read)
            var reader: RecordReader = try RecordReader([SegmentFile(name: name, path: file.path, file: file)])
            while let record = try reader.next() {
                let data: [UInt8] =
                    record.offset == 0 ? [UInt8(name.index.rawValue)] : Array(reader.buffer[record.data])
                list += [UInt8(record.type), UInt8(data.count)] + data
            }
        }
        return list
    }

    private static func install(records: ArraySlice<UInt8>, on disk: SimDisk) throws {
        var rest: ArraySlice<UInt8> = records
        var encoder: RecordEncoder = RecordEncoder(crc: 0)
        var (sequence, index): (UInt64, LogIndex) = (0, .zero)
        while let number = rest.popFirst(), let count = rest.popFirst() {
            let data: [UInt8] = Array(rest.prefix(Int(count)))
            rest = rest.dropFirst(data.count)
            guard let type = RecordType(rawValue: Int64(number)) else { continue }
            guard type == .crc else {
                encoder.append(type, data)
                continue
            }
            if !encoder.frames.isEmpty {
                try disk.install(encoder.frames.joined, at: path(sequence, index))
                sequence += 1
            }
            index = LogIndex(data.reduce(UInt64(0)) { $0 << 8 | UInt64($1) })
            encoder.clear()
            encoder.appendChecksum()
        }
        try disk.install(encoder.frames.joined, at: path(sequence, index))
    }
}
