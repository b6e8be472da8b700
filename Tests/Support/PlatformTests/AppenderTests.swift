import Base
import Foundation
import MartletPlatformLinux
import Platform
import TestSupport
import Testing

/// An appender leaves the bytes that plain writes would.
@Suite struct AppenderTests {
    @Test(arguments: 1...8 as ClosedRange<UInt64>) func mixedWithPlainWrites(seed: UInt64) throws {
        let directory = try TemporaryDirectory()
        let file = try LinuxDisk().open(directory.path + "/log", .create)
        var random = SeededGenerator(seed: seed)
        let limit = 4_000_000 + random.next(below: 5000)
        try file.allocate(upTo: Int64(limit))
        guard var appender = file.makeAppender() else {
            return Skip.test("direct writes (the temporary directory is on neither ext4 nor XFS)")
        }
        var (expected, direct): ([UInt8], Int) = ([], 0)
        let pattern = (0..<1_301_001).map { UInt8(1 + $0 % 251) }
        while expected.count < limit {
            let longest = [8, 512, 4096, 4096, 70_000, random.chance(1, in: 8) ? 1_300_000 : 600][random.next(below: 6)]
            let toBoundary = 4096 - expected.count % 4096
            let count = min(
                limit - expected.count, random.chance(1, in: 9) ? toBoundary : 1 + random.next(below: longest))
            let bytes = Array(pattern[random.next(below: 1000)...].prefix(count))
            let offset = Int64(expected.count)
            let cuts = (0..<random.next(below: 4)).map { _ in random.next(below: count + 1) }.sorted()
            var pieces = GatheredBytes()
            for (start, end) in zip([0] + cuts, cuts) { pieces.append(sharing: bytes[start..<end]) }
            pieces.tail += bytes[(cuts.last ?? 0)...]
            // As after a start.
            if random.chance(1, in: 20) { appender = try #require(file.makeAppender()) }
            if random.chance(9, in: 10), try appender.append(pieces, at: offset, limit: Int64(limit)) {
                direct += 1
            } else {
                try file.write(pieces, at: offset)
            }
            expected += bytes
            let behind = try file.read(at: Int64(expected.count), count: 5000)
            try #require(behind == [UInt8](repeating: 0, count: behind.count), "behind \(expected.count)")
        }
        try file.syncData()
        #expect(try file.size() == limit && direct > 20)
        #expect(try Data(file.read(at: 0, count: limit)) == Data(expected))
    }

    @Test func aWriteMayHaveMorePiecesThanTheKernelTakesAtOnce() throws {
        let directory = try TemporaryDirectory()
        let file = try LinuxDisk().open(directory.path + "/log", .create)
        let bytes = (0..<30_000).map { UInt8($0 % 251) }
        var pieces = GatheredBytes()
        for start in stride(from: 0, to: bytes.count, by: 10) { pieces.append(sharing: bytes[start..<start + 10]) }
        try file.write(pieces, at: 3)
        #expect(try file.read(at: 0, count: 40_000) == [0, 0, 0] + bytes)
    }

    /// Linux ends a write after 2 GiB less a page, here in the middle of a piece.
    @Test func aShortWriteGoesOnWhereItEnded() throws {
        guard ProcessInfo.processInfo.environment["MARTLET_SOAK"] != nil else {
            return Skip.test("a write of more than 2 GiB (long form only)")
        }
        let directory = try TemporaryDirectory()
        let file = try LinuxDisk().open(directory.path + "/log", .create)
        let bytes = (0..<3_000_000).map { UInt8($0 % 251) }
        var pieces = GatheredBytes()
        for _ in 0..<720 { pieces.append(sharing: bytes[...]) }
        try file.write(pieces, at: 3)
        #expect(try file.size() == 3 + pieces.count)
        for piece in 714..<720 {
            let isWhole = try file.read(at: Int64(3 + piece * bytes.count), count: bytes.count) == bytes
            #expect(isWhole, "piece \(piece)")
        }
    }

    /// The zeros double the bytes that reach the disk, which only short writes win back.
    @Test(arguments: [(500, true), (20_000, false)]) func fillsAheadOfShortWritesOnly(count: Int, fills: Bool) throws {
        let directory = try TemporaryDirectory()
        let file = try LinuxDisk().open(directory.path + "/log", .create)
        try file.allocate(upTo: 8 << 20)
        guard let appender = file.makeAppender() else {
            return Skip.test("direct writes (the temporary directory is on neither ext4 nor XFS)")
        }
        let bytes = [UInt8](repeating: 1, count: count)
        for offset in stride(from: 0, to: 100 * count, by: count) {
            try #require(try appender.append(bytes.span.bytes, at: Int64(offset), limit: 8 << 20))
        }
        try file.syncData()
        let descriptor = open(directory.path + "/log", O_RDONLY)
        defer { close(descriptor) }
        // SEEK_HOLE: blocks that are only reserved count as a hole.
        let written = lseek(descriptor, 0, 4)
        #expect(written >= 100 * count && written <= 100 * count + (256 << 10))
        #expect((written > 100 * count + 4096) == fills)
    }

    @Test func otherFileSystemsHaveNone() throws {
        #expect(try LinuxDisk().open("/dev/null", .readWrite).makeAppender() == nil)
    }
}
