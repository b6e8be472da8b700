import Base
import MartletWAL
import Platform
import PlatformSim
import RaftCore
import Testing

/// Zeros among synced records are told from a torn write. `CrashTests` shows that no crash passes for them.
@Suite struct HoleTests {
    private static let path = "wal/0000000000000000-0000000000000000.wal"

    private func create(on disk: SimDisk, segmentSize: Int64 = 400_000) throws -> WriteAheadLog {
        var options = WriteAheadLog.Options()
        options.segmentSize = segmentSize
        let metadata = WALMetadata(memberID: MemberID(1), clusterID: ClusterID(2))
        return try WriteAheadLog.create(
            on: disk, clock: StoppedClock(), directory: "wal", metadata: metadata, options: options)
    }

    private func save(_ index: UInt64, bytes: Int, to log: WriteAheadLog) throws {
        let entry = Entry(term: Term(2), index: LogIndex(index), data: [UInt8](repeating: 7, count: bytes))
        let state = HardState(term: Term(2), vote: MemberID(1), commit: LogIndex(index - 1))
        try log.save(hardState: state, entries: [entry], sync: true)
    }

    private func zero(_ range: Range<Int>, on disk: SimDisk) throws {
        let zeros = [UInt8](repeating: 0, count: range.count)
        try disk.open(Self.path, .readWrite).write(zeros.span.bytes, at: Int64(range.lowerBound))
    }

    private func end(on disk: SimDisk) throws -> Int {
        try #require(disk.contents(of: Self.path).lastIndex { $0 != 0 })
    }

    /// Short records put a length word at the beginning of some holes, which then read as a clean end.
    @Test(arguments: 1...40 as ClosedRange<UInt64>) func laterSavesProveTheLoss(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let disk = SimDisk()
        let log = try create(on: disk)
        let longest = [8, 300, 2000][random.next(below: 3)]
        for index in 1...150 as ClosedRange<UInt64> { try save(index, bytes: 1 + random.next(below: longest), to: log) }
        let sectors = try end(on: disk) / 512
        for index in 151...160 as ClosedRange<UInt64> { try save(index, bytes: 200, to: log) }
        #expect(try WriteAheadLog.findHole(on: disk, directory: "wal") == nil)
        var first = Int.max
        for _ in 0...random.next(below: 2) {
            let start = 1 + random.next(below: sectors - 1)
            try zero(512 * start..<512 * min(sectors, start + 1 + random.next(below: 200)), on: disk)
            first = min(first, 512 * start)
        }
        let hole = try #require(try WriteAheadLog.findHole(on: disk, directory: "wal"))
        #expect(hole.durableIndex == LogIndex(159) && hole.lastIndex < LogIndex(150) && hole.offset <= first)
    }

    @Test func theLastSaveProvesNothing() throws {
        let disk = SimDisk()
        let log = try create(on: disk)
        try save(1, bytes: 10, to: log)
        let entries = (2...40).map { Entry(term: Term(2), index: LogIndex($0), data: [UInt8](repeating: 7, count: 99)) }
        let state = HardState(term: Term(2), vote: MemberID(1), commit: LogIndex(40))
        try log.save(hardState: state, entries: entries, sync: true)
        try zero(512..<1024, on: disk)
        #expect(try WriteAheadLog.findHole(on: disk, directory: "wal") == nil)
    }

    /// They are written at once, so a crash can tear the first and keep the others.
    @Test func savesThatAFullDiskPutOffAreOne() throws {
        let disk = SimDisk()
        let log = try create(on: disk, segmentSize: 1024)
        disk.inject(Fault(.allocate, path: ".wal", times: 5, .fail(.noSpace)))
        disk.inject(Fault(.allocate, path: ".tmp", .fail(.noSpace)))
        for index in 1...5 as ClosedRange<UInt64> {
            #expect(throws: WALError.self) { try save(index, bytes: 2000, to: log) }
        }
        try log.save(hardState: nil, entries: [], sync: true)
        let found = try WriteAheadLog.open(
            on: disk.crash(.loseUnsynced), clock: StoppedClock(), directory: "wal", at: WALSnapshot()
        ).contents
        #expect(found.entries.count == 5 && found.hardState.commit == LogIndex(4))
        try #require(try disk.list("wal").count { $0.hasSuffix(".wal") } == 1)
        try zero(512..<1024, on: disk)
        #expect(try WriteAheadLog.findHole(on: disk, directory: "wal") == nil)
    }
}
