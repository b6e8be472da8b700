import Base
import Checkers
import Foundation
import MartletEtcdProto
import MartletMVCC
import MartletWatch
import StoreTestSupport
import SwiftProtobuf

/// Random changes, compactions, watches, slow clients, lost streams and late reports, drawn from a seed; what the
/// watches say goes to a `WatchChecker`.
struct RandomWatches {
    private static let keys = ["a", "b", "c", "d", "e"]

    private let watches: TestWatches
    /// Whether tenants come and go, and watches come in threes, so that many are identical.
    private let hasTenants: Bool
    private var random: SeededGenerator
    private var checker = WatchChecker()
    private var traces: [WatchTrace] = []
    /// By stream, and by the ID of the watch on it.
    private var open: [Int: [Int64: Int]] = [:]
    /// Watches whose stream is lost, and which have not been asked for again.
    private var lost: [Int] = []
    private var compacted: Int64 = 1
    private var lastID: Int64 = 0
    private var lastValue = 0

    init(seed: UInt64, _ limits: WatchLimits, hasTenants: Bool = false) throws {
        self.hasTenants = hasTenants
        random = SeededGenerator(seed: seed)
        watches = try TestWatches(limits: limits)
    }

    var eventCount: Int { traces.reduce(0) { $0 + $1.eventCount } }

    /// - Returns: what is wrong, or nil.
    mutating func run(steps: Int) throws -> WatchChecker.Violation? {
        for number in 0..<steps {
            if hasTenants, number % 40 == 0 { try watches.define(Self.keys.filter { _ in random.chance(1, in: 3) }) }
            try step()
            try collect()
        }
        let last = try watches.store.txn(.with { $0.success = Self.keys.map { put($0) } }).header.revision
        checker.write(Self.keys.map { ObservedChange($0, "\(lastValue)") }, at: last)
        while !lost.isEmpty { reopen() }
        // Tenants take turns, so their watches may need further rounds.
        for _ in 0..<(hasTenants ? 30 : 1) {
            let before = (watches.hub.eventsSent, watches.readsAnswered)
            try catchUp()
            if before == (watches.hub.eventsSent, watches.readsAnswered) { break }
        }
        return checker.violation(of: traces, through: last)
    }

    private mutating func catchUp() throws {
        for _ in 0..<1500 {
            try watches.runMember()
            try watches.runHub()
            for stream in open.keys.sorted() { watches.hub.drained(stream) }
            try collect()
        }
    }

    private mutating func step() throws {
        switch random.next(below: 21) {
        case 0 where open.count < 4: open[watches.hub.open(takesPieces: open.count != 2)] = [:]
        case 1, 2: create()
        case 3 where random.chance(1, in: 3): loseStream()
        case 4:
            guard let stream = anyStream() else { break }
            if random.chance(1, in: 2) {
                watches.hub.receive(.progress, on: stream)
            } else if let id = open[stream]?.keys.min() {
                watches.hub.receive(.cancel(id), on: stream)
            }
        case 5 where random.chance(1, in: 6): try compact()
        case 6...8: if !watches.feed.isBehind(watches.store.store) { try watches.store.finishCompaction() }
        case 9...11: try watches.runMember()
        case 12, 13: try watches.runHub(reports: 1 + random.next(below: 3))
        case 14: if let stream = anyStream() { watches.hub.drained(stream) }
        case 15: reopen()
        default: try change()
        }
    }

    private mutating func anyStream() -> Int? {
        open.isEmpty ? nil : open.keys.sorted()[random.next(below: open.count)]
    }

    // MARK: Watches

    private mutating func create() {
        let key = Self.keys[random.next(below: 4)]
        var subject = ObservedSubject(key, to: [nil, nil, "\0", "f"][random.next(below: 4)])
        subject.hasPrevious = random.chance(1, in: 2)
        subject.omitsPuts = random.chance(1, in: 8)
        subject.omitsDeletions = random.chance(1, in: 8)
        let current = watches.store.store.currentRevision
        let start = random.chance(1, in: 2) ? max(1, current + 3 - Int64(random.next(below: 60))) : nil
        for _ in 0..<(hasTenants ? 3 : 1) {
            traces.append(WatchTrace("watch \(traces.count) of \(key) from \(start ?? 0)", subject, from: start))
            ask(for: traces.count - 1)
        }
    }

    /// Asks for a watch on any stream, for the first time or again.
    private mutating func ask(for trace: Int) {
        guard let stream = anyStream() else { return lost.append(trace) }
        let subject = traces[trace].subject
        var wanted = WatchSubject(KeyRange(key: Array(subject.key.utf8), rangeEnd: Array((subject.end ?? "").utf8)))
        wanted.hasPrevious = subject.hasPrevious
        wanted.omitsPuts = subject.omitsPuts
        wanted.omitsDeletions = subject.omitsDeletions
        wanted.allowsFragments = random.chance(1, in: 3)
        var description = WatchDescription(wanted)
        lastID += 1
        description.id = lastID
        description.startRevision = traces[trace].resumeRevision ?? 0
        open[stream]?[lastID] = trace
        watches.hub.receive(.create(description), on: stream)
    }

    private mutating func loseStream() {
        guard let stream = anyStream(), let all = open.removeValue(forKey: stream) else { return }
        watches.hub.close(stream)
        _ = watches.take(stream)
        watches.pieces[stream] = nil
        for (_, trace) in all.sorted(by: { $0.key < $1.key }) where !traces[trace].isOver {
            traces[trace].reopen()
            lost.append(trace)
        }
    }

    private mutating func reopen() {
        if open.isEmpty { open[watches.hub.open()] = [:] }
        if let trace = lost.popLast() { ask(for: trace) }
    }

    private mutating func collect() throws {
        for stream in open.keys.sorted() {
            for response in watches.take(stream) {
                if response.watchID == -1 {
                    for (_, trace) in open[stream] ?? [:] where traces[trace].isActive {
                        traces[trace].receive(ObservedResponse(response))
                    }
                } else if let trace = open[stream]?[response.watchID] {
                    traces[trace].receive(ObservedResponse(response))
                    if traces[trace].isOver { open[stream]?[response.watchID] = nil }
                }
            }
        }
    }

    // MARK: Changes

    private mutating func put(_ key: String) -> Etcdserverpb_RequestOp {
        .with {
            $0.requestPut.key = Data(key.utf8)
            $0.requestPut.value = Data("\(lastValue)".utf8)
        }
    }

    private mutating func change() throws {
        let key = Self.keys[random.next(below: Self.keys.count)]
        lastValue += 1
        if random.chance(1, in: 5) {
            let end = random.chance(1, in: 3) ? "f" : ""
            let answer = try watches.store.deleteRange(
                .with {
                    $0.key = Data(key.utf8)
                    $0.rangeEnd = Data(end.utf8)
                    $0.prevKv = true
                })
            let gone = answer.prevKvs.map { ObservedChange(String(decoding: $0.key, as: UTF8.self), nil) }
            checker.write(gone, at: answer.header.revision)
        } else if random.chance(1, in: 3) {
            let other = Self.keys[(Self.keys.firstIndex(of: key) ?? 0) / 2 + 1]
            let written = Set([key, other]).sorted()
            let revision = try watches.store.txn(.with { $0.success = written.map { put($0) } }).header.revision
            checker.write(written.map { ObservedChange($0, "\(lastValue)") }, at: revision)
        } else {
            let value = "\(lastValue)" + String(repeating: "v", count: random.next(below: 40))
            checker.write([ObservedChange(key, value)], at: try watches.store.put(key, value))
        }
    }

    private mutating func compact() throws {
        let revision = watches.store.store.currentRevision - Int64(random.next(below: 30))
        guard revision > compacted else { return }
        try watches.store.compact(revision)
        compacted = revision
        checker.compact(revision)
    }
}
