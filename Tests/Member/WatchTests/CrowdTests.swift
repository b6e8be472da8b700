import Base
import Foundation
import MartletEtcdProto
import MartletMVCC
import MartletWatch
import StoreTestSupport
import SwiftProtobuf
import Testing

@Suite("Many watches catch up together") struct CrowdTests {
    private func watch(_ range: KeyRange, from revision: Int64, id: Int) -> WatchRequest {
        var subject = WatchSubject(range)
        subject.omitsDeletions = id % 5 == 0
        var description = WatchDescription(subject)
        (description.startRevision, description.id) = (revision, Int64(id))
        return .create(description)
    }

    /// - Parameter isInMemory: whether the hub has seen the changes.
    @Test("Each gets its own events once, in order", arguments: [true, false], [1, 256 << 10])
    func events(isInMemory: Bool, responseBytes: Int) throws {
        var random = SeededGenerator(seed: 7)
        var limits = WatchLimits()
        limits.responseBytes = responseBytes
        let watches = try TestWatches(limits: limits)
        let stream = watches.hub.open()
        if isInMemory { watches.hub.receive(watch(KeyRange(key: [1], rangeEnd: []), from: 0, id: 1000), on: stream) }
        try watches.settle()
        var changes: [(key: [UInt8], revision: Int64, isDeletion: Bool)] = []
        for step in 0..<600 {
            let key = "\(100 + random.next(below: 100))"
            changes.append((Array(key.utf8), try watches.store.put(key, "v"), false))
            if step % 9 == 0 {
                try watches.store.delete(key)
                changes.append((Array(key.utf8), watches.store.store.currentRevision, true))
            }
            guard step % 7 == 0 else { continue }
            try watches.runMember()
            try watches.runHub()
        }
        var expected: [Int64: [Int64]] = [:]
        for id in 1...120 {
            let first = 100 + random.next(below: 100)
            let end = [[], [0], Array("\(first + 1 + random.next(below: 8))".utf8)][id % 3] as [UInt8]
            let range = KeyRange(key: Array("\(first)".utf8), rangeEnd: end)
            let revision = Int64(2 + random.next(below: 300))
            watches.hub.receive(watch(range, from: revision, id: id), on: stream)
            expected[Int64(id)] = changes.filter {
                $0.revision >= revision && range.contains($0.key[...]) && !($0.isDeletion && id % 5 == 0)
            }.map(\.revision)
        }
        for _ in 0..<10 { try watches.settle() }
        let responses = Dictionary(grouping: watches.take(stream), by: \.watchID)
        for (id, revisions) in expected {
            #expect(responses[id]?.flatMap { $0.events.map(\.kv.modRevision) } == revisions, "watch \(id)")
        }
    }

    @Test("They do not each look at every event")
    func work() throws {
        let watches = try TestWatches()
        let stream = watches.hub.open()
        for key in 0..<1000 { try watches.store.put("\(key)", "v") }
        for key in 0..<1000 {
            let range = KeyRange(key: Array("\(key)".utf8), rangeEnd: [])
            watches.hub.receive(watch(range, from: 2, id: key + 1), on: stream)
        }
        // A step looks at 10,000 events: watches that each looked at all would take 100.
        for _ in 0..<15 {
            try watches.runMember()
            try watches.runHub()
        }
        #expect(watches.take(stream).reduce(0) { $0 + $1.events.count } == 1000)
    }

    /// - Parameter isInMemory: whether the hub has seen the revision.
    @Test("A large revision counts once, and each of its watches one window", arguments: [true, false], [true, false])
    func largeRevision(isInMemory: Bool, allowsFragments: Bool) throws {
        var limits = WatchLimits()
        (limits.unsentBytes, limits.responseBytes, limits.fragmentBytes) = (1000, 250, 12_000)
        let watches = try TestWatches(limits: limits)
        let first = watches.hub.open()
        if isInMemory { watches.hub.receive(watch(KeyRange(key: [1], rangeEnd: []), from: 0, id: 1), on: first) }
        try watches.settle()
        let puts = ["a", "b", "other", "c"].map { key in
            Etcdserverpb_RequestOp.with {
                ($0.requestPut.key, $0.requestPut.value) = (Data(key.utf8), Data(repeating: 7, count: 5000))
            }
        }
        _ = try watches.store.txn(.with { $0.success = puts })
        var subject = WatchSubject(KeyRange(key: Array("a".utf8), rangeEnd: Array("d".utf8)))
        subject.allowsFragments = allowsFragments
        var description = WatchDescription(subject)
        description.startRevision = 2
        var streams: [Int] = []
        // They come in pairs, and take nothing.
        for _ in 0..<10 {
            streams += [watches.hub.open(takesPieces: true), watches.hub.open(takesPieces: true)]
            for stream in streams.suffix(2) { watches.hub.receive(.create(description), on: stream) }
            for _ in 0..<5 {
                try watches.runMember()
                try watches.runHub()
            }
        }
        func held() -> Int { streams.reduce(0) { $0 + watches.hub.heldBytes(of: $1) - limits.unsentBytes } }
        #expect(streams.allSatisfy { watches.pieces[$0]?.bytes.count == limits.unsentBytes })
        #expect((15_000..<21_000).contains(held()))
        let payer = streams.removeFirst()
        watches.hub.close(payer)
        watches.pieces[payer] = nil
        _ = watches.take(payer)
        #expect(watches.hub.takeNewPayers() == streams.suffix(1) && (15_000..<21_000).contains(held()))
        try watches.settle()
        for stream in streams {
            let keys = watches.take(stream).map { $0.events.map { String(decoding: $0.kv.key, as: UTF8.self) } }
            #expect(keys == (allowsFragments ? [[], ["a", "b"], ["c"]] : [[], ["a", "b", "c"]]))
            #expect(watches.hub.heldBytes(of: stream) == 0)
        }
    }
}
