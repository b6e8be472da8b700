import Base
import MartletWAL
import Platform
import PlatformSim
import RaftCore
import Testing

/// The checksum covers neither the length nor the type of a record.
@Suite struct BitFlipTests {
    private static let path = "wal/0000000000000000-0000000000000000.wal"
    private var options = WriteAheadLog.Options()

    init() { options.segmentSize = 4096 }

    /// Opens the log as a member does.
    private func contents(_ disk: SimDisk) throws(WALError) -> WALContents {
        _ = try WriteAheadLog.repair(on: disk, directory: "wal")
        return try WriteAheadLog.open(
            on: disk, clock: StoppedClock(), directory: "wal", at: WALSnapshot(), options: options
        ).contents
    }

    @Test(arguments: [true, false]) func noBitLosesRecordsSilently(endsWithState: Bool) throws {
        let disk = SimDisk()
        let metadata = WALMetadata(memberID: MemberID(1), clusterID: ClusterID(2))
        let log = try WriteAheadLog.create(
            on: disk, clock: StoppedClock(), directory: "wal", metadata: metadata, options: options)
        // A record without data has 16 bytes, so its length word has a single bit.
        for (index, bytes) in zip(UInt64(1)..., [5, 0, 14, 0]) {
            let entry = Entry(term: Term(2), index: LogIndex(index), data: [UInt8](repeating: 7, count: bytes))
            let state = HardState(term: Term(2), vote: MemberID(1), commit: LogIndex(index - 1))
            try log.save(hardState: index < 4 || endsWithState ? state : nil, entries: [entry], sync: true)
        }
        let written = try contents(disk.crash(.loseUnsynced))
        try #require(written.entries.count == 4)
        var silent: [String] = []
        for offset in 0...(try #require(disk.contents(of: Self.path).lastIndex { $0 != 0 })) {
            for bit in 0..<8 {
                let image = disk.crash(.loseUnsynced)
                try image.flipBit(bit, at: Int64(offset), of: Self.path)
                guard let found = try? contents(image) else { continue }
                if found.entries != written.entries || found.hardState != written.hardState {
                    silent.append("bit \(bit) of byte \(offset)")
                }
            }
        }
        let count = silent.count
        #expect(count == 0, "\(silent.prefix(10))")
    }

    /// A later segment repeats what an earlier one says, so a wrong type in its head would only show after a purge.
    @Test func noRecordOfAnySegmentPassesWithAWrongType() throws {
        let disk = SimDisk()
        let metadata = WALMetadata(memberID: MemberID(7), clusterID: ClusterID(9))
        let log = try WriteAheadLog.create(
            on: disk, clock: StoppedClock(), directory: "wal", metadata: metadata, options: options)
        for index in UInt64(1)...5 {
            let entry = Entry(term: Term(2), index: LogIndex(index), data: [UInt8](repeating: 7, count: 2500))
            let state = HardState(term: Term(2), vote: MemberID(7), commit: LogIndex(index - 1))
            try log.save(hardState: state, entries: [entry], sync: true)
        }
        let paths = try disk.list("wal").filter { $0.hasSuffix(".wal") }.map { "wal/\($0)" }
        try #require(paths.count == 3)
        var accepted: [String] = []
        for path in paths {
            let bytes = try disk.contents(of: path)
            var frame = 0
            while frame < bytes.count, case let length = Int(bytes[frame]) | Int(bytes[frame + 1]) << 8, length > 0 {
                // The type follows the length word and its own tag.
                let type = frame + 9
                for bit in 0..<8 {
                    let image = disk.crash(.loseUnsynced)
                    try image.flipBit(bit, at: Int64(type), of: path)
                    if (try? contents(image)) != nil { accepted.append("bit \(bit) of byte \(type) of \(path)") }
                }
                frame += 8 + (length + 7) / 8 * 8
            }
            #expect(frame > 2500, "\(path) has no entry")
        }
        #expect(accepted == [])
    }
}
