import Base
import Foundation
import MartletBackupFormat
import MartletBackupRecording
import TestSupport
import Testing

@Suite(.needsOwnProcess) struct ChangeMergerTests {
    /// A file of one put for each run time. The lease is always the same, with other seconds each time.
    private func write(_ runTimes: [Int64], valueBytes: Int, to writer: BackupWriter) throws {
        var position = BackupPosition()
        for runTime in runTimes {
            var (batch, changes) = (ChangeBatch(after: position), RevisionChanges(position.revision + 1))
            changes.put([1], Array(repeating: 7, count: valueBytes), created: 2, version: 1, lease: 9)
            batch.append(changes, at: 5000 - runTime % 5000)
            batch.position.runTime = runTime
            try writer.write(batch, timesToLive: [9: changes.revision], history: 1)
            position = batch.position
        }
    }

    /// - Returns: the revisions, and the bytes of the largest section.
    private func read(_ writer: BackupWriter) throws -> (revisions: [Int64], largest: Int) {
        let line = try #require(try writer.location.timelines().first)
        var (revisions, largest) = ([Int64](), 0)
        for path in line.changes(after: 1).flatMap(line.storedPaths) {
            try StoredChanges.read(BackupFile("\(writer.directory)/\(path)")) { section in
                #expect(section.changes.allSatisfy { $0.leaseSeconds == $0.revision.main })
                revisions += section.changes.map(\.revision.main)
                largest = max(largest, section.bytes.count)
            }
        }
        return (revisions, largest)
    }

    @Test func eachMinuteThatIsOverBecomesOneFile() async throws {
        try await withDirectory { directory in
            let writer = try BackupWriter(directory)
            try write(Array(stride(from: 1, to: 200_000, by: 2000)), valueBytes: 10, to: writer)
            var merger = ChangeMerger()
            #expect(try merger.merge(in: writer, runTime: 200_000).isEmpty)
            // The parts stay for a round.
            #expect(try files("changes-", in: directory).count == 103 && read(writer).revisions == Array(2...101))
            merger = ChangeMerger()
            _ = try merger.merge(in: writer, runTime: 200_000)
            #expect(
                try files("changes-", in: directory).count == 1 + 3 + 10 && read(writer).revisions == Array(2...101))
            for _ in 0..<2 { _ = try merger.merge(in: writer, runTime: 240_000) }
            #expect(try files("changes-", in: directory).count == 1 + 4 && read(writer).revisions == Array(2...101))
            #expect(try writer.end()?.position.checksums.count == ChangeBatch.overlap && writer.runTime() == 198_001)
        }
    }

    /// Its merged files would be encrypted for the present recipients.
    @Test func aHistoryForOtherRecipientsStaysAsItIs() async throws {
        try await withDirectory { directory in
            let writer = try BackupWriter(directory)
            try write(Array(1...7), valueBytes: 10, to: writer)
            var merger = ChangeMerger(recipients: 5)
            _ = try merger.merge(in: writer, runTime: 60_000)
            #expect(try files("changes-", in: directory).count == 7)
        }
    }

    @Test func aLargeFileIsReadInSections() async throws {
        try await withDirectory { directory in
            let writer = try BackupWriter(directory)
            try write(Array(1...40), valueBytes: 500_000, to: writer)
            var merger = ChangeMerger()
            for _ in 0..<2 { _ = try merger.merge(in: writer, runTime: 60_000) }
            let (revisions, largest) = try read(writer)
            #expect(try files("changes-", in: directory).count == 2 && revisions == Array(2...41) && largest < 5 << 20)
        }
    }

    @Test func nothingIsMergedAcrossAGapOrADamage() async throws {
        try await withDirectory { directory in
            let writer = try BackupWriter(directory)
            try write(Array(1...7), valueBytes: 10, to: writer)
            let parts = try files("changes-", in: directory)
            try FileManager.default.removeItem(atPath: parts[3])
            try contents(parts[5]).dropLast().write(to: URL(fileURLWithPath: parts[5]))
            var merger = ChangeMerger()
            #expect(
                try merger.merge(in: writer, runTime: 60_000).map(\.path) == [parts[5]]
                    && merger.merge(in: writer, runTime: 60_000).isEmpty)
            #expect(try writer.location.timelines().map { $0.chain.map(\.revision) } == [[2, 4], [6, 7, 8]])
        }
    }

    @Test func aDamagedMergedFileGoesInsteadOfItsParts() async throws {
        try await withDirectory { directory in
            let writer = try BackupWriter(directory)
            try write(Array(1...7), valueBytes: 10, to: writer)
            let parts = try files("changes-", in: directory)
            var merger = ChangeMerger()
            _ = try merger.merge(in: writer, runTime: 60_000)
            let merged = try #require(files("changes-", in: directory).first { !parts.contains($0) })
            try Data().write(to: URL(fileURLWithPath: merged))
            #expect(
                try merger.merge(in: writer, runTime: 60_000).map(\.path) == [merged]
                    && read(writer).revisions == Array(2...8))
        }
    }
}
