import MartletEtcdProto
import MartletMVCC
import MartletWatch
import StoreTestSupport
import Testing

/// A tenant with many watches delays the others by a few short steps at most.
@Suite struct TenantWatchTests {
    /// The number of watches of the tenant `noisy`.
    private static let crowd: Int = 3000
    /// With the default limits, a step gives one tenant fewer responses than this.
    private static let stepResponses: Int = 500

    private let watches: TestWatches
    /// A stream with one watch of the key `quiet`, which belongs to the tenant of that name.
    private let quiet: Int

    init() throws {
        watches = try TestWatches()
        quiet = watches.hub.open()
        try watches.define(["noisy", "quiet"])
        watch("quiet", on: quiet)
        try finish()
        _ = watches.take(quiet)
    }

    private func watch(_ key: String, to end: String = "", from start: Int64 = 0, on stream: Int) {
        var description = WatchDescription(WatchSubject(KeyRange(key: Array(key.utf8), rangeEnd: Array(end.utf8))))
        description.startRevision = start
        watches.hub.receive(.create(description), on: stream)
    }

    /// Requests the watches of `noisy`, spread over new streams.
    private func requestCrowd(streams count: Int = 1, from start: Int64 = 0) -> [Int] {
        let streams: [Int] = (0..<count).map { _ in watches.hub.open() }
        for number in 0..<Self.crowd { watch("noisy", from: start, on: streams[number % count]) }
        return streams
    }

    private func openCrowd(streams count: Int = 1) throws -> [Int] {
        let streams: [Int] = requestCrowd(streams: count)
        try finish()
        #expect(streams.flatMap(watches.take).count == Self.crowd)
        return streams
    }

    private func step() throws {
        try watches.runMember()
        try watches.runHub()
    }

    private func finish() throws { repeat { try watches.settle() } while watches.hub.hasWork }

    private func revisions(on stream: Int) -> [Int64] { watches.take(stream).flatMap(\.events).map(\.kv.modRevision) }

    /// Expects that each watch of `noisy` has got exactly these revisions since its responses were last taken.
    private func expectCrowd(_ streams: [Int], got expected: [Int64]) {
        let all: [[Int64]] = streams.flatMap { stream in
            Dictionary(grouping: watches.take(stream), by: \.watchID).values.map {
                $0.flatMap(\.events).map(\.kv.modRevision)
            }
        }
        #expect(all.count == Self.crowd)
        #expect(Set(all) == [expected])
    }

    private var loads: [String: (watches: Int, bytes: Int)] {
        var loads: [String: (watches: Int, bytes: Int)] = [:]
        watches.hub.forEachTenant { name, count, bytes in loads[name] = (count, bytes) }
        return loads
    }

    /// - Parameter streams: with more streams a step serves fewer watches, because each costs a write.
    @Test(arguments: [1, 1000]) func aQuietEventOvertakesAFanOut(streams: Int) throws {
        let noisy: [Int] = try openCrowd(streams: streams)
        var expected: [Int64] = []
        for _ in 0..<3 {
            expected.append(try watches.store.put("noisy", "v"))
            let revision: Int64 = try watches.store.put("quiet", "v")
            let before: UInt64 = watches.hub.eventsSent
            try step()
            #expect(revisions(on: quiet) == [revision])
            let responses: Int = streams == 1 ? Self.stepResponses : 20
            #expect(Int(watches.hub.eventsSent - before) < responses * expected.count)
        }
        try finish()
        expectCrowd(noisy, got: expected)
        #expect(watches.hub.unsyncedCount == 0)
    }

    /// The control for the test above.
    @Test func withoutTenantsAFanOutIsOneStep() throws {
        let noisy: [Int] = try openCrowd()
        try watches.define([])
        let revision: Int64 = try watches.store.put("noisy", "v")
        try step()
        expectCrowd(noisy, got: [revision])
    }

    @Test func aThousandStreamsGetNoMoreTurnsThanOne() throws {
        let others: Int = 100
        for _ in 1..<others { watch("quiet", on: quiet) }
        try finish()
        try watches.store.put("noisy", "v")
        try finish()
        _ = requestCrowd(streams: 1000, from: 2)
        let revision: Int64 = try watches.store.put("quiet", "v")
        for _ in 0..<4 { try step() }
        #expect(revisions(on: quiet) == Array(repeating: revision, count: others))
        #expect(watches.hub.hasWork)
    }

    @Test func aQuietWatchIsCreatedAheadOfACrowd() throws {
        let noisy: [Int] = requestCrowd()
        watch("quiet", on: quiet)
        try step()
        #expect(watches.take(quiet).map(\.created) == [true])
        #expect(watches.hub.watcherCount < Self.stepResponses && !watches.hub.takesRequests(noisy[0]))
        try finish()
        #expect(watches.take(noisy[0]).map(\.watchID) == Array(0..<Int64(Self.crowd)))
    }

    @Test func aQuietWatchReadsTheStoreWhileACrowdDoes() throws {
        watches.hub.close(quiet)
        try finish()
        let expected: [Int64] = try (0..<3).map { _ in try watches.store.put("noisy", "v") }
        let revision: Int64 = try watches.store.put("quiet", "v")
        // The hub has none of these changes in memory. Without tenants, it creates all watches in the same step.
        try watches.define([])
        let late: Int = watches.hub.open()
        watch("quiet", on: late)
        try finish()
        let noisy: [Int] = requestCrowd(from: 2)
        try watches.define(["noisy", "quiet"])
        watch("quiet", from: 2, on: late)
        var got: [Int64] = []
        for _ in 0..<100 where got.isEmpty {
            let before: UInt64 = watches.hub.eventsSent
            try step()
            #expect(Int(watches.hub.eventsSent - before) < 3 * Self.stepResponses)
            got = revisions(on: late)
        }
        #expect(got == [revision])
        #expect(watches.hub.unsyncedCount > Self.crowd / 4)
        try finish()
        expectCrowd(noisy, got: expected)
    }

    @Test func aCrowdIsClosedInSteps() throws {
        let noisy: [Int] = try openCrowd()
        watches.hub.close(noisy[0])
        try watches.store.put("noisy", "v")
        try step()
        #expect(watches.hub.streamCount == 1 && watches.hub.watcherCount > Self.crowd - Self.stepResponses)
        try finish()
        #expect(watches.hub.watcherCount == 1 && watches.take(noisy[0]).isEmpty)
        #expect(watches.hub.open() == noisy[0])
    }

    @Test func requestedProgressFollowsThePostponedEvents() throws {
        let noisy: Int = try openCrowd()[0]
        let revision: Int64 = try watches.store.put("noisy", "v")
        watches.hub.receive(.progress, on: noisy)
        try finish()
        let responses = watches.take(noisy)
        #expect(responses.map(\.events.count) == Array(repeating: 1, count: Self.crowd) + [0])
        #expect(responses.last?.watchID == -1 && responses.last?.header.revision == revision)
    }

    @Test func aPostponedWatchGetsNoPeriodicProgress() throws {
        let noisy: Int = watches.hub.open()
        var description = WatchDescription(WatchSubject(KeyRange(key: Array("noisy".utf8), rangeEnd: [])))
        description.notifiesProgress = true
        for _ in 0..<Self.crowd { watches.hub.receive(.create(description), on: noisy) }
        try finish()
        _ = watches.take(noisy)
        try watches.store.put("noisy", "v")
        try step()
        watches.hub.notifyProgress(of: noisy)
        try finish()
        #expect(watches.take(noisy).map(\.events.count) == Array(repeating: 1, count: Self.crowd))
    }

    @Test func countsFollowTheDefinitions() throws {
        watch("noisy", to: "noisz", on: quiet)
        watch("noisy/a", on: quiet)
        watch("noisy", to: "z", on: quiet)
        watch("other", on: quiet)
        try finish()
        try watches.store.put("noisy/a", String(repeating: "v", count: 1000))
        try finish()
        #expect(loads.mapValues { $0.watches } == ["noisy": 2, "quiet": 1])
        #expect(loads.mapValues { $0.bytes / 1000 } == ["noisy": 2, "quiet": 0])
        try watches.define(["other", "quiet"])
        try finish()
        #expect(loads.mapValues { $0.watches } == ["other": 1, "quiet": 1])
        #expect(loads["other"]?.bytes == 0)
        watches.hub.close(quiet)
        #expect(loads.isEmpty)
    }
}
