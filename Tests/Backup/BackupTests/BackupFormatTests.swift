import Base
import Foundation
import MartletBackupFormat
import MartletBackupRecording
import TestSupport
import Testing

@Suite(.needsOwnProcess) struct BackupFormatTests {
    private static func batch(_ random: inout SeededGenerator) -> (batch: ChangeBatch, keys: [[UInt8]]) {
        var position = BackupPosition()
        position.clusterID = random.next()
        position.revision = .random(in: 1...1 << 50, using: &random)
        position.raftIndex = random.next()
        var (batch, keys) = (ChangeBatch(after: position), [[UInt8]]())
        func bytes(_ count: ClosedRange<Int>) -> [UInt8] {
            (0..<Int.random(in: count, using: &random)).map { _ in .random(in: 0...255, using: &random) }
        }
        for _ in 0..<Int.random(in: 1...40, using: &random) {
            var changes = RevisionChanges(batch.position.revision + 1)
            for _ in 0..<Int.random(in: 1...3, using: &random) {
                let key = bytes(1...9)
                keys.append(key)
                if key[0] < 64 {
                    changes.delete(key)
                } else {
                    changes.put(key, bytes(0...200), created: 2, version: 3, lease: Int64(key[0] % 3) - 1)
                }
            }
            batch.append(changes, at: .random(in: 0...1 << 41, using: &random))
        }
        return (batch, keys)
    }

    private static func read(_ path: String) throws -> (header: BackupHeader, content: [UInt8]) {
        let file = try BackupFile(path)
        var content: [UInt8] = []
        try file.read { content += $0 }
        return (file.header, content)
    }

    @Test(arguments: 0..<20 as Range<UInt64>) func changesAreReadAsWrittenOrRefused(seed: UInt64) async throws {
        var random = SeededGenerator(seed: seed)
        let (batch, keys) = Self.batch(&random)
        try await withDirectory { directory in
            try BackupWriter(directory).write(batch, timesToLive: [-1: 7], history: 5)
            let path = try #require(files("changes-", in: directory).first)
            let (header, content) = try Self.read(path)
            #expect(header.position == batch.position && header.firstRevision == batch.firstRevision)
            let revisions = batch.firstRevision...batch.position.revision
            var next = batch.firstRevision
            let stored = try StoredChanges(content, from: &next, [:], path: path)
            #expect(next == revisions.upperBound + 1)
            #expect(stored.changes.map { Array(content[$0.key]) } == keys)
            #expect(stored.changes.map(\.isDeletion) == keys.map { $0[0] < 64 })
            #expect(stored.changes.last?.time == batch.position.time)
            #expect(stored.changes.allSatisfy { $0.leaseSeconds == ($0.lease == -1 ? 7 : 0) })
            #expect(stored.timesToLive == (batch.leases.contains(-1) ? [-1: 7] : [:]))

            let whole = try contents(path)
            for round in 0..<30 {
                var changed = whole
                let place = Int.random(in: 0..<(round % 2 == 0 ? whole.count : header.encoded.count), using: &random)
                switch round % 5 {
                case 0: changed = whole.prefix(place)
                case 1: changed.append(0)
                default: changed[place] ^= 1 << UInt8.random(in: 0..<8, using: &random)
                }
                try changed.write(to: URL(fileURLWithPath: path))
                do {
                    // A frame has bits that mean nothing.
                    let (other, bytes) = try Self.read(path)
                    #expect(round % 5 > 1 && other == header && bytes == content)
                } catch let damage as BackupDamage {
                    #expect(damage.path == path)
                }
                // Behind the checksums nothing may trap, and no revision may be skipped.
                var odd = content
                odd[Int.random(in: odd.indices, using: &random)] = .random(in: 0...255, using: &random)
                next = batch.firstRevision
                if let found = try? StoredChanges(odd, from: &next, [:], path: path) {
                    #expect(Set(found.changes.map(\.revision.main)) == Set(batch.firstRevision..<next))
                }
            }
        }
    }

    @Test(arguments: [0, 1, 4096, 1 << 20, 3 << 20 + 1]) func zstdReadsTheContent(size: Int) async throws {
        guard has("zstd") else { return }
        var random = SeededGenerator(seed: UInt64(size))
        let block = (0..<70_001).map { _ in UInt8.random(in: 0...255, using: &random) }
        let content = Array(Array(repeatElement(block, count: size / block.count + 1).joined()).prefix(size))
        try await withDirectory { directory in
            let header = BackupHeader(.snapshot, history: 1, from: 1, to: BackupPosition(), contentBytes: Int64(size))
            try BackupFile.write(header, to: directory + "/a") { append in
                for range in [0..<size / 3, 0..<0, size / 3..<size] { try append(Array(content[range])) }
            }
            #expect(try Self.read(directory + "/a").content == content)
            #expect(try await Subprocess.run("/usr/bin/zstd", ["-dc", directory + "/a"]).output == content)
        }
    }

    @Test func namesAreReadAsWrittenAndNoOthers() {
        var random = SeededGenerator(seed: 34)
        for _ in 0..<300 {
            let (revision, time) = (
                Int64.random(in: 1...1 << Int64.random(in: 1...60, using: &random), using: &random),
                Int64.random(in: 0...1 << 47, using: &random)
            )
            #expect(BackupName.history(of: BackupName.history(time) + "/x") == time)
            let link = ChainLink(before: random.next() >> (random.next() % 64), after: random.next())
            var names = [BackupName(.mark, revision...revision, time: time, link: link)]
            for kind: BackupName.Kind in [.snapshot, .changes, .step] {
                for link in [link, nil] {
                    let steps = random.next(below: 3) + (kind == .step ? 1 : 0)
                    names.append(
                        BackupName(
                            kind, revision...revision + 9, time: time, steps: steps, steppedFrom: time / 2, link: link))
                }
            }
            for name in names {
                #expect(BackupName("\(name)") == name && BackupName("\(name).partial") == nil)
                var odd = Array("\(name)")
                odd[Int.random(in: odd.indices, using: &random)] = "09-.+Té".randomElement(using: &random) ?? "0"
                #expect(BackupName(String(odd)).map { "\($0)" == String(odd) } ?? true)
            }
        }
    }

    @Test(arguments: 0..<10 as Range<UInt64>) func marksAreReadAsWrittenOrRefused(seed: UInt64) async throws {
        var random = SeededGenerator(seed: seed)
        func bytes(_ least: Int) -> [UInt8] {
            (0..<least + random.next(below: 40)).map { _ in UInt8(random.next() % 256) }
        }
        let rows = (0..<seed).map { _ in MarkedState.Row(bucket: bytes(1), key: bytes(1), value: bytes(0)) }
        let state = MarkedState(revision: 1, time: Int64(seed) << 30, steps: Int(seed % 3), rows: rows)
        let mark = ChangeBatch(marking: (bytes(8), 5), with: state, after: BackupPosition(), at: 9)
        try await withDirectory { directory in
            for round in 0..<20 {
                var content = state.encoded
                if round > 0 { content[random.next(below: content.count)] = UInt8(random.next() % 256) }
                try BackupFile.write(mark.header(history: 1, contentBytes: content.count), to: directory + "/a") {
                    try $0(content)
                }
                do {
                    let found = try MarkedState(reading: BackupFile(directory + "/a"))
                    #expect(round == 0 ? found == state : found?.revision == 1)
                } catch is BackupDamage {
                    #expect(round > 0)
                }
            }
        }
    }

    @Test func heartbeatsAreReadAsWrittenAndNoOthers() throws {
        var random = SeededGenerator(seed: 89)
        func number() -> Int64 { Int64(random.next() >> (17 + random.next() % 47)) }
        for _ in 0..<300 {
            var position = BackupPosition()
            (position.clusterID, position.chain, position.raftIndex) = (random.next(), random.next(), random.next())
            (position.revision, position.checksums) = (number(), [UInt32(random.next() >> 33) + 1])
            position.users = UsersVersion(revision: UInt64(number()), isEnabled: random.chance(1, in: 2))
            position.origin = BackupOrigin(history: number(), revision: number(), raftIndex: random.next())
            position.usersChecksum = UsersChecksum(rawValue: random.chance(1, in: 2) ? random.next() : 0)
            if random.chance(1, in: 2) { position.conflicts = number()...1 << 47 }
            var beat = Heartbeat(history: number(), at: position, time: number())
            (beat.isFinal, beat.confirmed, beat.stored) = (random.chance(1, in: 2), number(), number())
            beat.base = random.chance(1, in: 2) ? random.next() : 0
            let read = try #require(Heartbeat(path: beat.path))
            #expect(read.base == beat.base)
            #expect(read.position == position && read.isFinal == beat.isFinal && read.stored == beat.stored)
            #expect(Heartbeat(path: beat.path + ".part") == nil && BackupName.file(of: beat.path) == nil)
            var fields = beat.path.split(separator: "-")
            fields[random.next(below: fields.count)] = ["ffffffffffffffff", "", "00", "é"][random.next(below: 4)]
            let odd = fields.joined(separator: "-")
            #expect(Heartbeat(path: odd)?.path ?? odd == odd)
        }
    }

    @Test func theHeaderOfASnapshotHasOneLength() throws {
        var random = SeededGenerator(seed: 46)
        func number() -> Int64 { Int64(random.next() >> (17 + random.next() % 47)) + 1 }
        for _ in 0..<2000 {
            var position = BackupPosition()
            (position.clusterID, position.raftIndex) = (random.next(), random.next() >> (random.next() % 64))
            (position.revision, position.time, position.runTime) = (number(), number(), number())
            var header = BackupHeader(
                .snapshot, history: number(), from: position.revision, to: position, contentBytes: number())
            (header.position.users.revision, header.position.steps) = (random.next(), Int(number()))
            (header.chainBefore, header.position.chain, header.position.recipients) = (
                random.next(), random.next(), .max
            )
            header.position.origin = BackupOrigin(history: number(), revision: number(), raftIndex: random.next())
            (header.position.predecessor, header.position.isLineageChecked) = (random.next(), true)
            header.position.conflicts = header.position.time / 2...header.position.time
            header.position.usersChecksum = UsersChecksum(rawValue: random.next())
            header.position.usersCheck = try #require(UsersCheck(rawValue: random.next() % 4))
            (header.position.outageTime, header.position.outageRevision) = (number(), number())
            #expect(try header.encoded.count == 256 && BackupHeader(decoding: header.encoded, path: "") == header)
        }
    }

    /// Every later release must read these files.
    @Test func theExamplesOfTheFormatPage() async throws {
        var position = BackupPosition()
        (position.clusterID, position.raftIndex, position.runTime) = (0xC1, 9, 50)
        position.chain = ChainLink.extend(0, by: 500, 0xC1, 1)
        var batch = ChangeBatch(after: position)
        var (put, delete) = (RevisionChanges(2), RevisionChanges(3))
        put.put([0x61], [0x31], created: 2, version: 1, lease: 7)
        delete.delete([0x61])
        batch.append(put, at: 1000)
        batch.append(delete, at: 1001)
        let page = try String(contentsOfFile: PackageFiles.root + "/docs/formats/backup.md", encoding: .utf8)
        let blocks = page.components(separatedBy: "```hex\n").dropFirst().map { block in
            let lines = block.components(separatedBy: "```")[0].components(separatedBy: "\n")
            return Hex.bytes(lines.map { $0.components(separatedBy: "#")[0] }.joined())
        }
        try await withDirectory { directory in
            try BackupWriter(directory).write(batch, timesToLive: [7: 60], history: 500)
            let path = try #require(try files("changes-", in: directory).first)
            let (written, bytes) = (try Self.read(path), try contents(path))
            try #require(blocks.count == 4, "\(path) \(Hex.text(bytes)) \(Hex.text(written.content))")
            #expect(page.contains(path.dropFirst(directory.count + 1)))
            try Data(blocks[0]).write(to: URL(fileURLWithPath: path))
            #expect(try Self.read(path) == written && written.content == blocks[1])
            #expect(blocks[0].starts(with: written.header.encoded))

            var older = written
            (older.header.chainBefore, older.header.position.chain) = (nil, 0)
            for block in blocks[2...] {
                try Data(block).write(to: URL(fileURLWithPath: path))
                #expect(try Self.read(path) == older)
                older.header.position.runTime = 0
            }

            var newer = Array(written.header.encoded.dropLast(4))
            newer[10] = 4
            newer.append(bigEndian: CRC32C.checksum(newer))
            let refusal = #expect(throws: BackupDamage.self) { try BackupHeader(decoding: newer, path: path) }
            #expect(refusal?.reason.contains("version 4") == true)
        }
    }
}
