import Base
import ClusterSimulation
import Foundation
import MartletApply
import MartletEtcdProto
import MartletMVCC
import MartletMemberCore
import MartletMemberRuntime
import Platform
import PlatformSim
import Simulation
import SwiftProtobuf
import Testing

/// Bits that flip, files that end early and reads that come back short, anywhere in the log and the snapshot files: the
/// member refuses to start or says what it repaired, or the damage does no harm. It never traps, and never serves
/// something else in silence, but for `Result.olderLog`.
@Suite("Damaged logs and snapshots") struct DamageTests {
    enum Damage: UInt64, CaseIterable {
        case bit
        case cut
        case shortRead
    }

    enum Result: Hashable {
        case harmless
        case refused
        /// The end of the log was lost, and the log of the process says so.
        case repaired
        /// The last segment was cut exactly between two records. An intact log of etcd ends like that after any
        /// repair, so nothing shows the loss.
        case olderLog
    }

    /// A run that was ended by a power cut which lost nothing.
    private struct Base {
        let run: CrashRun
        let files: [(path: String, size: Int64)]

        init(seed: UInt64) throws {
            let disk = SimDisk()
            run = CrashRun(on: disk, changes: 70, seed: seed, stops: false)
            files = try ["data/member/wal", "data/member/snap"].flatMap { directory in
                try disk.list(directory).filter { $0.hasSuffix(".wal") || $0.hasSuffix(".snap") }
                    .map { ("\(directory)/\($0)", try disk.open("\(directory)/\($0)", .read).size()) }
            }
        }
    }

    /// Whether a segment ends with a whole record, and without reserved space.
    private func endsWithRecord(_ segment: [UInt8]) -> Bool {
        var start = 0
        while start + 8 <= segment.count {
            let length = segment[start..<start + 7].reversed().reduce(0) { $0 << 8 | Int($1) }
            if length == 0 { return false }
            start += 8 + (length + 7) / 8 * 8
        }
        return start == segment.count
    }

    private func result(_ base: Base, _ seed: UInt64) throws -> Result {
        var random = SeededGenerator(seed: seed)
        let image = base.run.disk.crash(.keepUnsynced)
        let file = base.files[random.next(below: base.files.count)]
        let offset = Int64(random.next(below: Int(file.size)))
        var isValidLog = false
        switch Damage.allCases[random.next(below: 3)] {
        case .bit: try image.flipBit(random.next(below: 8), at: offset, of: file.path)
        case .cut:
            try image.open(file.path, .readWrite).truncate(to: offset)
            isValidLog = try file.path == base.files.map(\.path).max() && endsWithRecord(image.contents(of: file.path))
        case .shortRead:
            image.inject(
                Fault(.read, path: file.path, after: random.next(below: 3), .shortRead(count: Int(offset))))
        }
        let comment: Comment = "seed \(seed): \(file.path) at \(offset)"
        let member: SimulatedMember
        do {
            member = try SimulatedMember(
                on: image, clock: ManualClock(), seed: seed, configuration: CrashRun.configuration())
        } catch { return .refused }
        try #require(member.run { $0.isReady }, comment)
        let store = member.core.applier.store
        let revision = store.currentRevision
        try #require(revision <= base.run.model.revision, comment)
        let request = Etcdserverpb_RangeRequest.with {
            $0.key = Data([0])
            $0.rangeEnd = Data([0])
            $0.serializable = true
        }
        member.post([ClientRequest(callID: 1, body: .range(try request.serializedBytes()))])
        member.iterate()
        let response = try Etcdserverpb_RangeResponse(
            serializedBytes: try #require(member.takeResponse(1), comment).get())
        let rows = response.kvs.map { (String(decoding: $0.key, as: UTF8.self), $0.modRevision) }
        let expected = base.run.model.states[Int(revision)].map { ($0.key, $0.value.mod) }.sorted { $0.0 < $1.0 }
        #expect(rows.elementsEqual(expected) { $0 == $1 }, comment)
        guard revision < base.run.acknowledged else { return .harmless }
        if isValidLog { return .olderLog }
        let tells = member.openingLines.contains { $0.level == .warn && $0.message == "repairing WAL" }
        #expect(tells, "\(base.run.acknowledged - revision) changes lost in silence; \(comment)")
        return .repaired
    }

    static let batches: [UInt64] = CrashTests.isSoak ? Array(0..<20) : [0]

    @Test("Refused, repaired and told, or harmless", arguments: batches) func damage(batch: UInt64) throws {
        let base = try Base(seed: batch + 4)
        #expect(base.files.contains { $0.path.hasSuffix(".snap") } && base.files.contains { $0.path.hasSuffix(".wal") })
        var counts: [Result: Int] = [:]
        for seed in batch * 500..<(batch + 1) * 500 { counts[try result(base, seed), default: 0] += 1 }
        #expect(counts[.harmless, default: 0] > 0 && counts[.refused, default: 0] > 0, "\(counts)")
        // Rare: it takes a damage in the unsynced end of the last segment.
        if batch == 0 { #expect(counts[.repaired, default: 0] > 0, "\(counts)") }
        print("damages: \(counts)")
    }
}
