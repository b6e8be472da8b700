import Base
import Foundation
import MartletPlatformLinux
import MartletWAL
import Platform
import PlatformSim
import RaftCore
import Testing

/// An open log frees the blocks of its old segments in steps.
@Suite struct RemovedSegmentsTests {
    /// A log in `directory` with eight segments, of which it needs only the last one.
    private func released(on disk: any Disk, in directory: String = "/wal") throws -> WriteAheadLog {
        var options = WriteAheadLog.Options()
        options.segmentSize = 4096
        let metadata = WALMetadata(memberID: MemberID(1), clusterID: ClusterID(2))
        let log = try WriteAheadLog.create(
            on: disk, clock: StoppedClock(), directory: directory, metadata: metadata, options: options)
        for index in UInt64(1)...30 {
            let entry = Entry(term: Term(1), index: LogIndex(index), data: [UInt8](repeating: 7, count: 1000))
            let state = HardState(term: Term(1), vote: MemberID(1), commit: LogIndex(index))
            try log.save(hardState: state, entries: [entry], sync: true)
        }
        try log.saveSnapshot(WALSnapshot(index: LogIndex(30), term: Term(1)))
        try log.releaseLocks(upTo: LogIndex(30))
        try #require(try disk.list(directory).count { $0.hasSuffix(".wal") } == 8)
        return log
    }

    private func freeInSteps(_ log: WriteAheadLog) throws -> Int {
        var steps = 0
        while !log.pipeline.removed.isEmpty {
            log.pipeline.removed.freeStep()
            steps += 1
            try #require(steps < 1000)
        }
        return steps
    }

    private func truncations(_ disk: SimDisk) -> Int { disk.recording.count { $0.hasPrefix("truncate") } }

    @Test func aPurgeFreesNothingAndEachStepALittle() throws {
        let disk = SimDisk()
        let log = try released(on: disk)
        disk.startRecording()
        #expect(try log.purge(keeping: 7).count == 1)
        #expect(truncations(disk) == 0)
        let steps = try freeInSteps(log)
        #expect((16...17).contains(steps) && truncations(disk) == steps - 1)
    }

    @Test func aCrashBringsNoTruncatedSegmentBack() throws {
        let disk = SimDisk()
        let log = try released(on: disk)
        let removed = try log.purge(keeping: 7)
        log.pipeline.removed.freeStep()
        #expect(try !disk.crash(.loseUnsynced).exists(removed[0]))
    }

    @Test func aRemovalThatIsNotDurableLeavesTheSegmentWhole() throws {
        let disk = SimDisk()
        let log = try released(on: disk)
        disk.inject(Fault(.syncDirectory, .fail(.io)))
        #expect(throws: WALError.self) { try log.purge(keeping: 7) }
        #expect(log.pipeline.removed.isEmpty)
    }

    @Test func onlyFourSegmentsWaitForAThreadThatHangs() throws {
        let log = try released(on: SimDisk())
        #expect(try log.purge(keeping: 1).count == 7)
        #expect((4 * 16...4 * 17).contains(try freeInSteps(log)))
    }

    @Test func aFullDiskGetsTheirSpaceFirst() throws {
        let disk = SimDisk()
        let log = try released(on: disk)
        _ = try log.purge(keeping: 7)
        disk.inject(Fault(.allocate, .fail(.noSpace)))
        try log.pipeline.prepare()
        #expect(log.pipeline.removed.isEmpty && !log.pipeline.isOverdue)

        _ = try log.purge(keeping: 6)
        disk.startRecording()
        #expect(log.pipeline.releaseSpareSpace())
        #expect(log.pipeline.removed.isEmpty && truncations(disk) == 0, "the prepared segment stays whole")
    }

    @Test func aFailedStepClosesTheSegment() throws {
        let disk = SimDisk()
        let log = try released(on: disk)
        _ = try log.purge(keeping: 7)
        disk.inject(Fault(.truncate, .fail(.io)))
        #expect(try freeInSteps(log) == 1)
    }

    /// A removed file that is open stays in its directory there.
    @Test func aRemoteDiskKeepsNoneOpen() throws {
        let disk = SimDisk(isLocal: false)
        let log = try released(on: disk)
        _ = try log.purge(keeping: 7)
        #expect(log.pipeline.removed.isEmpty)
        #expect(try disk.list("/wal").count == 7)
    }

    /// As when `cp --link` or `tar` copies the directory.
    @Test func aLinkAndAReaderKeepTheirSegments() throws {
        let (disk, directory) = (LinuxDisk(), FileManager.default.temporaryDirectory.appending(path: "wal-\(UUID())"))
        try disk.createDirectory(directory.path)
        defer { try? FileManager.default.removeItem(at: directory) }
        let log = try released(on: disk, in: directory.path + "/wal")
        let paths = try disk.list(log.directory).map { "\(log.directory)/\($0)" }
        let before = paths.prefix(2).map { FileManager.default.contents(atPath: $0).map(Array.init) }
        try #require(link(paths[0], directory.path + "/link") == 0)
        let reader = try disk.open(paths[1], .read)
        #expect(try log.purge(keeping: 5).count == 3)
        #expect(try freeInSteps(log) <= 17)
        #expect(try disk.open(directory.path + "/link", .read).read(at: 0, count: 1 << 20) == before[0])
        #expect(try reader.read(at: 0, count: 1 << 20) == before[1])
    }
}
