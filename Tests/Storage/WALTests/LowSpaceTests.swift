import Base
import Foundation
import MartletPlatformLinux
import MartletWAL
import Platform
import PlatformSim
import RaftCore
import TestSupport
import Testing

/// A log on a disk with little or no free space.
@Suite(.needsOwnProcess) struct LowSpaceTests {
    private static let first: String = "wal/0000000000000000-0000000000000000.wal"
    private static let size: Int64 = 64_000
    private let disk: SimDisk = SimDisk()
    private let metadata: WALMetadata = WALMetadata(memberID: MemberID(1), clusterID: ClusterID(2))
    private var options: WriteAheadLog.Options {
        var options = WriteAheadLog.Options()
        options.segmentSize = Self.size
        return options
    }

    private func create(_ options: WriteAheadLog.Options? = nil) throws -> WriteAheadLog {
        try WriteAheadLog.create(
            on: disk, clock: StoppedClock(), directory: "wal", metadata: metadata, options: options ?? self.options)
    }

    private func open(on disk: SimDisk) throws -> WriteAheadLog {
        try WriteAheadLog.open(on: disk, clock: StoppedClock(), directory: "wal", at: WALSnapshot(), options: options)
            .log
    }

    /// - Returns: whether the save has cut the segment.
    @discardableResult private func save(_ bytes: Int, to log: WriteAheadLog) throws -> Bool {
        let entry = Entry(term: Term(2), index: log.lastIndex.next(), data: [UInt8](repeating: 7, count: bytes))
        return try log.save(hardState: nil, entries: [entry], sync: true).isCut
    }

    private func size(of path: String) throws -> Int64 { try disk.open(path, .read).size() }

    @Test func aReopenedLogUsesTheRoomOfItsSegment() throws {
        try create().close()
        let log = try open(on: disk)
        disk.inject(Fault(.allocate, times: .max, .fail(.noSpace)))
        for _ in 0..<60 { try save(1000, to: log) }
        #expect(try open(on: disk.crash(.loseUnsynced)).lastIndex == LogIndex(60))
    }

    @Test func aSegmentThatHasLostItsRoomGrowsInSteps() throws {
        try create().close()
        disk.inject(Fault(.allocate, .fail(.noSpace)))
        let log = try open(on: disk)
        disk.startRecording()
        for _ in 0..<30 { try save(100, to: log) }
        #expect(disk.recording.count { $0.hasPrefix("fallocate") } == 1)
        #expect(try size(of: Self.first) < Self.size / 8)
    }

    @Test func aWriteNeedsNoRoomForAWholeStep() throws {
        try create().close()
        disk.inject(Fault(.allocate, times: 2, .fail(.noSpace)))
        let log = try open(on: disk)
        for _ in 0..<3 { try save(100, to: log) }
        #expect(try size(of: Self.first) < 1000)
        #expect(try open(on: disk.crash(.loseUnsynced)).lastIndex == LogIndex(3))
    }

    @Test(arguments: [Fault.Operation.open, .write, .sync]) func aRepairNeedsNoSpace(failing: Fault.Operation) throws {
        let log = try create()
        for _ in 0..<2 { try save(2000, to: log) }
        try log.close()
        let zeros = [UInt8](repeating: 0, count: 512)
        try disk.open(Self.first, .readWrite).write(zeros.span.bytes, at: 3072)
        disk.inject(Fault(failing, path: ".broken", times: .max, .fail(.noSpace)))
        #expect(try WriteAheadLog.repair(on: disk, directory: "wal")?.copy == "")
        #expect(try open(on: disk).lastIndex == LogIndex(1))
        #expect(try disk.list("wal").count == 1)
    }

    @Test func theSegmentThatAKillLeftIsFreed() throws {
        let log = try create()
        #expect(try save(Int(Self.size), to: log))
        try log.pipeline.prepare()
        let after = disk.crash(.keepUnsynced)
        try #require(try after.exists("wal/1.tmp"))
        try open(on: after).pipeline.prepare()
        #expect(try after.list("wal").filter { $0.hasSuffix(".tmp") } == ["0.tmp"])
    }

    @Test func aRefusedWriteKeepsThePreparedSegment() throws {
        let log = try create()
        try log.pipeline.prepare()
        disk.inject(Fault(.allocate, path: ".tmp", times: .max, .fail(.noSpace)))
        disk.inject(Fault(.write, path: ".wal", .fail(.noSpace)))
        #expect(throws: WALError.self) { try save(Int(Self.size), to: log) }
        #expect(try save(1, to: log))
    }

    @Test func halfOfThePreparedSegmentIsLentOnce() throws {
        let log = try create()
        #expect(!log.pipeline.releaseSpareSpace())
        try log.pipeline.prepare()
        #expect(log.pipeline.releaseSpareSpace() && !log.pipeline.releaseSpareSpace() && !log.pipeline.isOverdue)
        #expect(try size(of: "wal/0.tmp") == Self.size / 2)
        #expect(log.pipeline.freeSegment() && log.pipeline.isOverdue)
        #expect(try !disk.exists("wal/0.tmp"))
    }

    @Test func aCutLeavesTheOtherHalfForDeletions() throws {
        let log = try create()
        try log.pipeline.prepare()
        #expect(log.pipeline.releaseSpareSpace())
        disk.inject(Fault(.allocate, path: ".tmp", .fail(.noSpace)))
        #expect(try !save(Int(Self.size), to: log) && log.pipeline.isOverdue)
        #expect(try size(of: "wal/0.tmp") == Self.size / 2)
        try log.pipeline.prepare()
        #expect(try save(1, to: log))
        #expect(try size(of: log.tailPath) == Self.size)
    }

    @Test(arguments: [false, true]) func oldSegmentsGoUnlessAllAreKept(keepsAll: Bool) throws {
        var options = self.options
        options.keepsAllSegments = keepsAll
        let log = try create(options)
        try save(Int(Self.size), to: log)
        for _ in 0..<2 { try save(1, to: log) }
        try log.releaseLocks(upTo: log.lastIndex)
        #expect(log.pipeline.freeSegment() != keepsAll)
        #expect(try disk.exists(Self.first) == keepsAll)
    }

    /// XFS refuses to allocate more than is free, even if the file has those blocks.
    @Test(arguments: ["xfs", "ext4"]) func aSegmentGrowsOnANearlyFullFileSystem(kind: String) async throws {
        guard ProcessInfo.processInfo.environment["MARTLET_SOAK"] != nil else {
            return Skip.test("a log on \(kind) (long form only)")
        }
        let directory = try PackageFiles.temporaryDirectory("low")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let script = "cd $0 && mkdir m && truncate -s 300M i && /sbin/mkfs.\(kind) -q i && mount -o loop i m"
        let mount = try await Subprocess.run("/bin/sh", ["-c", script, directory])
        guard mount.status == 0 else { return Skip.test("a log on \(kind) (\(mount.errorText))") }
        #expect(throws: Never.self) {
            let disk = LinuxDisk()
            let log = try WriteAheadLog.create(
                on: disk, clock: LinuxClock(), directory: directory + "/m/wal", metadata: metadata)
            let filler = try disk.open(directory + "/m/filler", .create)
            let block = [UInt8](repeating: 1, count: 1 << 20)
            var end: Int64 = 0
            while (try? filler.write(block.span.bytes, at: end)) != nil { end += 1 << 20 }
            try filler.truncate(to: end - (20 << 20))
            for _ in 0..<70 { try save(1_000_000, to: log) }
            #expect(log.pipeline.isOverdue)
        }
        #expect(try await Subprocess.run("/bin/umount", ["--lazy", directory + "/m"]).status == 0)
    }

    @Test(arguments: 1...3) func aShareThatReportsAnEarlierWriteLeavesNoHole(failures: Int) throws {
        let share = SimDisk(isLocal: false)
        let log = try WriteAheadLog.create(
            on: share, clock: StoppedClock(), directory: "wal", metadata: metadata, options: options)
        try save(100, to: log)
        for _ in 0..<2 {
            let entry = Entry(term: Term(2), index: log.lastIndex.next(), data: [1, 2, 3])
            try log.save(hardState: nil, entries: [entry], sync: false)
        }
        let written = try share.contents(of: Self.first)
        share.inject(Fault(.write, times: failures, .fail(.noSpace)))
        for _ in 0..<failures { #expect(throws: WALError.self) { try save(100, to: log) } }
        try #require(try share.contents(of: Self.first) != written)
        try save(100, to: log)
        #expect(try open(on: share.crash(.loseUnsynced)).lastIndex == LogIndex(UInt64(4 + failures)))
    }
}
