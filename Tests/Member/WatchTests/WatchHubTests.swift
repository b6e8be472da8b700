import Base
import Foundation
import MartletEtcdProto
import MartletMVCC
import MartletTenancy
import MartletWatch
import StoreTestSupport
import SwiftProtobuf
import TestSupport
import Testing

/// A hub at a store, whose responses are decoded and kept for each stream.
final class TestWatches {
    let store: TestStore
    var hub: WatchHub
    var feed = EventFeed()
    private var tenants = TenantTable()
    private(set) var responses: [Int: [Etcdserverpb_WatchResponse]] = [:]
    /// The beginning of a message in pieces, and the length that was announced.
    var pieces: [Int: (bytes: [UInt8], length: Int?)] = [:]
    /// Of the events in all reports that the hub has heard.
    private(set) var bytesRead = 0
    /// The answers to reads of the store that the hub has heard.
    private(set) var readsAnswered = 0
    /// What the member has said and the hub has not heard yet.
    private var reports: [FeedMessage] = []

    init(limits: WatchLimits = WatchLimits()) throws {
        store = try TestStore()
        hub = WatchHub(limits: limits, header: TestStore.header)
    }

    /// Replaces the tenants by one for each name, which is also its prefix.
    func define(_ names: [String]) throws {
        let definitions: [TenantTable.Definition] = try names.map { name in
            let tenant = try Tenant(name: name, prefix: name)
            return TenantTable.Definition(key: tenant.key, value: tenant.encoded, created: 1, hasLease: false)
        }
        tenants = TenantTable(definitions)
    }

    private func announceTenants() {
        if let (sinks, message) = feed.announce(tenants), sinks.contains(0) { reports.append(message) }
    }

    /// The member's part of a step: questions are answered, changes published.
    func runMember() throws {
        for question in hub.takeFeedRequests() {
            let report = feed.receive(question, from: 0, store.store, header: TestStore.header)
            announceTenants()
            if let report { reports.append(report) }
        }
        announceTenants()
        if let (_, batch) = try feed.publish(store.store) { reports.append(.published(batch, TestStore.header)) }
        if let (_, report) = try feed.read(store.store) { reports.append(report) }
    }

    /// The hub hears the next reports.
    func runHub(reports count: Int = .max) throws {
        for report in reports.prefix(count) {
            switch report {
            case .published(let batch, _), .changes(let batch): bytesRead += batch.bytes.count
            default: break
            }
            if case .changes = report { readsAnswered += 1 }
            hub.receive(report)
        }
        reports.removeFirst(min(count, reports.count))
        hub.work()
        var failure: (any Error)?
        hub.takeOutput { stream, output in
            do {
                for message in output.messages {
                    let (former, announced) = pieces.removeValue(forKey: stream) ?? ([], nil)
                    let (bytes, left) = (
                        former + output.bytes[message], message == output.messages.last ? output.remainingBytes : 0
                    )
                    #expect(announced ?? bytes.count + left == bytes.count + left)
                    guard left == 0 else {
                        pieces[stream] = (bytes, bytes.count + left)
                        continue
                    }
                    let response = try Etcdserverpb_WatchResponse(serializedBytes: bytes)
                    responses[stream, default: []].append(response)
                }
            } catch { failure = error }
        }
        if let failure { throw failure }
    }

    /// Runs both until nothing happens any more.
    func settle() throws {
        for _ in 0..<200 {
            try runMember()
            try runHub()
            for stream in Set(responses.keys).union(pieces.keys).sorted() where hub.streamCount > 0 {
                hub.drained(stream)
            }
        }
    }

    func take(_ stream: Int) -> [Etcdserverpb_WatchResponse] { responses.removeValue(forKey: stream) ?? [] }
}

private func watch(
    _ key: String, to end: String = "", from start: Int64 = 0, id: Int64 = 0, previous: Bool = false
) -> WatchRequest {
    var subject = WatchSubject(KeyRange(key: Array(key.utf8), rangeEnd: Array(end.utf8)))
    subject.hasPrevious = previous
    var description = WatchDescription(subject)
    description.startRevision = start
    description.id = id
    return .create(description)
}

extension Etcdserverpb_WatchResponse {
    /// Short, for comparisons.
    fileprivate var text: String {
        var parts = ["\(watchID)@\(header.revision)"]
        if created { parts.append("created") }
        if canceled { parts.append("canceled") }
        if compactRevision != 0 { parts.append("compacted \(compactRevision)") }
        if !cancelReason.isEmpty { parts.append(cancelReason) }
        for event in events {
            let value = event.type == .delete ? "-" : String(decoding: event.kv.value, as: UTF8.self)
            let previous = event.hasPrevKv ? "<\(String(decoding: event.prevKv.value, as: UTF8.self))" : ""
            parts.append("\(String(decoding: event.kv.key, as: UTF8.self))=\(value)\(previous)@\(event.kv.modRevision)")
        }
        return parts.joined(separator: " ")
    }
}

@Suite(.needsOwnProcess) struct WatchHubTests {
    @Test func deliversNewChanges() throws {
        let watches = try TestWatches()
        let stream = watches.hub.open()
        try watches.store.put("a", "0")
        watches.hub.receive(watch("a", previous: true), on: stream)
        watches.hub.receive(watch("a", to: "c"), on: stream)
        try watches.settle()
        #expect(watches.take(stream).map(\.text) == ["0@2 created", "1@2 created"])
        try watches.store.put("a", "1")
        try watches.store.put("x", "1")
        try watches.store.delete("a")
        try watches.settle()
        #expect(
            watches.take(stream).map(\.text) == ["0@5 a=1<0@3 a=-<1@5", "1@5 a=1@3 a=-@5"])
        watches.hub.receive(.cancel(0), on: stream)
        watches.hub.receive(.cancel(7), on: stream)
        try watches.settle()
        #expect(watches.take(stream).map(\.text) == ["0@5 canceled"])
        try watches.store.put("a", "2")
        try watches.settle()
        #expect(watches.take(stream).map(\.text) == ["1@6 a=2@6"])
        watches.hub.close(stream)
        try watches.settle()
        #expect(watches.hub.watcherCount == 0 && !watches.feed.hasSubscribers)
    }

    @Test func startsInPastAndFuture() throws {
        let watches = try TestWatches()
        for i in 0..<5 { try watches.store.put("k", "\(i)") }
        let stream = watches.hub.open()
        watches.hub.receive(watch("k", from: 4), on: stream)
        watches.hub.receive(watch("k", from: 8), on: stream)
        try watches.settle()
        #expect(watches.take(stream).map(\.text) == ["0@6 created", "1@6 created", "0@6 k=2@4 k=3@5 k=4@6"])
        for i in 5..<8 { try watches.store.put("k", "\(i)") }
        try watches.settle()
        #expect(watches.take(stream).map(\.text).sorted() == ["0@9 k=5@7 k=6@8 k=7@9", "1@9 k=6@8 k=7@9"])
    }

    /// The answer to a stream that is gone comes when the member has stopped publishing and begun anew for another one.
    @Test func staleAnswersLeaveNoGap() throws {
        let watches = try TestWatches()
        let (first, second) = (watches.hub.open(), watches.hub.open())
        watches.hub.receive(watch("k"), on: first)
        try watches.settle()
        watches.hub.receive(watch("k"), on: second)
        try watches.runMember()
        watches.hub.close(first)
        watches.hub.close(second)
        try watches.runMember()
        for i in 0..<4 { try watches.store.put("k", "\(i)") }
        let third = watches.hub.open()
        watches.hub.receive(watch("k", from: 4), on: third)
        try watches.settle()
        #expect(watches.take(third).map(\.text).suffix(2) == ["0@5 created", "0@5 k=2@4 k=3@5"])
    }

    @Test func refusesAsEtcdDoes() throws {
        let watches = try TestWatches()
        for i in 0..<9 { try watches.store.put("k", "\(i)") }
        try watches.store.compact(6)
        let stream = watches.hub.open()
        for request in [
            watch("b", to: "a"), watch("b", to: "a", from: -1), watch("k", id: 5), watch("k", id: 5),
            watch("k", from: 5),
            watch("k", from: 6), watch("k", id: -1),
        ] { watches.hub.receive(request, on: stream) }
        try watches.settle()
        #expect(
            watches.take(stream).map(\.text) == [
                "-1@10 created canceled mvcc: watcher range is empty",
                "-1@10 created canceled etcdserver: mvcc: required revision has been compacted",
                "5@10 created", "-1@10 created canceled mvcc: duplicate watch ID provided on the WatchStream",
                "0@10 created", "0@0 canceled compacted 6", "1@10 created", "-1@10 created",
                "1@10 k=4@6 k=5@7 k=6@8 k=7@9 k=8@10",
            ])
    }

    /// The client may cancel a watch that a compaction has ended, or use its ID again at once.
    @Test func compactedWatchesFreeTheirIDs() throws {
        let watches = try TestWatches()
        for i in 0..<5 { try watches.store.put("k", "\(i)") }
        try watches.store.compact(4)
        let stream = watches.hub.open()
        for _ in 0..<2 {
            watches.hub.receive(watch("k", from: 2, id: 5), on: stream)
            try watches.settle()
            #expect(watches.take(stream).map(\.text) == ["5@6 created", "5@0 canceled compacted 4"])
        }
        // Nothing is published now.
        try watches.store.put("k", "5")
        for request in [.cancel(5), .cancel(5), watch("k", id: 5)] { watches.hub.receive(request, on: stream) }
        try watches.settle()
        #expect(watches.take(stream).map(\.text) == ["5@7 canceled", "5@7 created"])
    }

    /// What a compaction has removed does not come out of the hub's memory either.
    @Test func beginsAtTheCompactedRevision() throws {
        let watches = try TestWatches()
        let stream = watches.hub.open()
        watches.hub.receive(watch("k", previous: true), on: stream)
        try watches.settle()
        try watches.store.put("k", "0")
        try watches.store.delete("k")
        try watches.store.put("k", "1")
        try watches.settle()
        #expect(watches.take(stream).map(\.text) == ["0@1 created", "0@4 k=0@2 k=-<0@3 k=1@4"])
        try watches.store.compact(3)
        try watches.store.finishCompaction()
        watches.hub.receive(watch("k", from: 3, previous: true), on: stream)
        try watches.settle()
        #expect(watches.take(stream).map(\.text) == ["1@4 created", "1@4 k=-@3 k=1@4"])
    }

    @Test func tellsOfProgress() throws {
        let watches = try TestWatches()
        let stream = watches.hub.open()
        watches.hub.receive(.progress, on: stream)
        try watches.settle()
        #expect(watches.take(stream).isEmpty)
        watches.hub.receive(watch("k"), on: stream)
        try watches.store.put("other", "1")
        watches.hub.receive(.progress, on: stream)
        try watches.settle()
        #expect(watches.take(stream).map(\.text) == ["0@2 created", "-1@2"])
        watches.hub.receive(watch("k", from: 100), on: stream)
        watches.hub.receive(.progress, on: stream)
        try watches.settle()
        #expect(watches.take(stream).map(\.text) == ["1@2 created"])
    }

    @Test func cutsLargeResponses() throws {
        var limits = WatchLimits()
        limits.fragmentBytes = 100
        let watches = try TestWatches(limits: limits)
        let stream = watches.hub.open()
        var subject = WatchSubject(KeyRange(key: [0], rangeEnd: [0]))
        subject.allowsFragments = true
        watches.hub.receive(.create(WatchDescription(subject)), on: stream)
        try watches.settle()
        _ = watches.take(stream)
        for i in 0..<5 { try watches.store.put("k\(i)", String(repeating: "v", count: 60)) }
        try watches.settle()
        let responses = watches.take(stream)
        #expect(responses.map(\.fragment) == [true, true, true, true, false])
        #expect(responses.map(\.events.count) == [1, 1, 1, 1, 1])
        #expect(Set(responses.map(\.header.revision)) == [6])
    }

    @Test func aFragmentIsMadeWhenTheOneBeforeIsReadAndNothingComesBetween() throws {
        var limits = WatchLimits()
        limits.fragmentBytes = 100
        let watches = try TestWatches(limits: limits)
        let stream = watches.hub.open()
        var subject = WatchSubject(KeyRange(key: [0], rangeEnd: [0]))
        subject.allowsFragments = true
        for _ in 0..<2 { watches.hub.receive(.create(WatchDescription(subject)), on: stream) }
        try watches.settle()
        _ = watches.take(stream)
        for i in 0..<3 { try watches.store.put("k\(i)", String(repeating: "v", count: 60)) }
        try watches.runMember()
        try watches.runHub()
        #expect(watches.responses[stream]?.count == 1 && watches.hub.heldBytes(of: stream) > 0)
        watches.hub.receive(.cancel(0), on: stream)
        try watches.settle()
        let responses = watches.take(stream)
        #expect(responses.map(\.watchID) == [0, 0, 0, 0, 1, 1, 1])
        #expect(responses.map(\.fragment) == [true, true, false, false, true, true, false] && responses[3].canceled)
        #expect(watches.hub.heldBytes(of: stream) == 0)
    }

    /// Watches that wait, for the client to read or for a later revision, go in no more time for being many: with a
    /// search for each this takes minutes.
    @Test func manyWatchesEndTogether() throws {
        let start = ProcessorTime.ofThread
        defer { #expect(ProcessorTime.ofThread - start < .seconds(60)) }
        var limits = WatchLimits()
        limits.unsentBytes = 100
        let watches = try TestWatches(limits: limits)
        let stream = watches.hub.open()
        let count = 50_000
        for first in stride(from: 0, to: count, by: 500) {
            for i in first..<first + 500 {
                watches.hub.receive(watch("k", from: i % 2 == 0 ? 0 : Int64(1_000 + i)), on: stream)
            }
            try watches.runMember()
            try watches.runHub()
        }
        #expect(watches.take(stream).count == count && watches.hub.watcherCount == count)
        watches.hub.close(stream)
        #expect(watches.hub.watcherCount == 0)
    }

    @Test func onlyUnreadAnswersKeepAStreamFromTakingRequests() throws {
        var limits = WatchLimits()
        (limits.unsentBytes, limits.queuedRequests) = (100, 3)
        let watches = try TestWatches(limits: limits)
        let stream = watches.hub.open()
        for _ in 0..<3 {
            #expect(watches.hub.takesRequests(stream))
            watches.hub.receive(watch("k", from: 1), on: stream)
            try watches.store.put("k", String(repeating: "v", count: 1000))
            for _ in 0..<3 {
                try watches.runMember()
                try watches.runHub()
            }
        }
        #expect(watches.take(stream).count { $0.created } == 3 && watches.hub.unsyncedCount > 0)
        #expect(!watches.hub.takesRequests(stream))
        watches.hub.drained(stream)
        #expect(watches.hub.takesRequests(stream))
    }

    /// A store with wrong data may have had more revisions than the one that replaces it: the next changes would have
    /// numbers that the watches have passed.
    @Test(arguments: [true, false]) func olderStoresEndSubscriptions(isOlder: Bool) throws {
        let watches = try TestWatches()
        watches.hub.receive(watch("k"), on: watches.hub.open())
        for value in ["0", "1"] { try watches.store.put("k", value) }
        try watches.settle()
        let other = try TestStore()
        for value in isOlder ? ["0"] : ["0", "1", "2"] { try other.put("k", value) }
        #expect(watches.feed.storeReplaced(by: other.store) == (isOlder ? [0] : []))
        #expect(watches.feed.hasSubscribers != isOlder)
    }
}
