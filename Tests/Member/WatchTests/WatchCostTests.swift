import Base
import MartletEtcdProto
import MartletMVCC
import MartletWatch
import StoreTestSupport
import Testing

/// What the member reads for watches, counted in bytes.
@Suite struct WatchCostTests {
    private func create(_ key: String, from start: Int64 = 0, previous: Bool = false) -> WatchRequest {
        var subject = WatchSubject(KeyRange(key: Array(key.utf8), rangeEnd: []))
        subject.hasPrevious = previous
        var description = WatchDescription(subject)
        description.startRevision = start
        return .create(description)
    }

    @Test func aPreviousValueIsLoadedOnlyForAWatchOfItsKey() throws {
        let watches = try TestWatches()
        let stream = watches.hub.open()
        let large = String(repeating: "v", count: 100_000)
        try watches.store.put("large", large)
        watches.hub.receive(create("other", previous: true), on: stream)
        try watches.settle()
        try watches.store.delete("large")
        try watches.settle()
        #expect((1..<1000).contains(watches.bytesRead))

        // The hub's log has that deletion, but not its previous value.
        watches.hub.receive(create("large", from: 3, previous: true), on: stream)
        try watches.settle()
        #expect(watches.take(stream).flatMap(\.events).map(\.prevKv.value.count) == [large.count])
    }

    @Test func watchesThatResumeAtDifferentRevisionsShareTheirReads() throws {
        var limits = WatchLimits()
        limits.unsentBytes = 2000
        let watches = try TestWatches(limits: limits)
        let keys = (0..<100).map { "quiet\($0)" }
        for _ in 0..<400 { try watches.store.put("busy", String(repeating: "v", count: 200)) }
        for key in keys { try watches.store.put(key, "") }
        var random = SeededGenerator(seed: 1)
        let streams = keys.map { key in
            let stream = watches.hub.open()
            watches.hub.receive(create(key, from: 2 + Int64(random.next(below: 400))), on: stream)
            return stream
        }
        for _ in 0..<20 where watches.hub.watcherCount == 0 || watches.hub.unsyncedCount > 0 { try watches.settle() }
        #expect(streams.allSatisfy { watches.take($0).flatMap(\.events).count == 1 })
        #expect(watches.bytesRead < 400 * 220 / 10, "the changes of the busy key were read")
    }

    /// Lets a watch of each of `count` keys catch up with its one event.
    private func catchUp(_ count: Int, streams streamCount: Int) throws -> TestWatches {
        var limits = WatchLimits()
        limits.unsentBytes = 4000
        let watches = try TestWatches(limits: limits)
        let streams = (0..<streamCount).map { _ in watches.hub.open() }
        for key in 0..<count { try watches.store.put("\(10_000 + key)", "") }
        for key in 0..<count {
            watches.hub.receive(create("\(10_000 + key)", from: 2), on: streams[key % streamCount])
        }
        for _ in 0..<20 where watches.hub.watcherCount == 0 || watches.hub.unsyncedCount > 0 { try watches.settle() }
        #expect(streams.flatMap(watches.take).flatMap(\.events).count == count)
        return watches
    }

    /// Each answer costs a visit to every watch, so their number must not grow with the watches' events.
    @Test func moreWatchesTakeNoMoreReads() throws {
        #expect(try catchUp(5000, streams: 100).readsAnswered <= 2 * catchUp(1000, streams: 100).readsAnswered)
    }

    @Test func nothingIsReadThatTheStreamsCannotTake() throws {
        #expect(try catchUp(5000, streams: 1).bytesRead <= 3 * catchUp(5000, streams: 100).bytesRead)
    }
}
