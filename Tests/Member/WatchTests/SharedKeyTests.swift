import MartletEtcdProto
import MartletMVCC
import MartletWatch
import StoreTestSupport
import Testing

/// Watches of one key in several ways, which stand in several groups.
@Suite struct SharedKeyTests {
    @Test func groupsOfOneKeyComeAndGo() throws {
        let watches = try TestWatches()
        let stream = watches.hub.open()
        for id in 1...3 {
            var subject = WatchSubject(KeyRange(key: Array("k".utf8), rangeEnd: []))
            subject.hasPrevious = id == 2
            subject.allowsFragments = id == 3
            var description = WatchDescription(subject)
            description.id = Int64(id)
            watches.hub.receive(.create(description), on: stream)
        }
        try watches.settle()
        _ = watches.take(stream)
        var left: Set<Int64> = [1, 2, 3]
        // The first goes first, and another takes its place.
        for next in [1, 2, 3] as [Int64] {
            try watches.store.put("k", "\(next)")
            try watches.settle()
            #expect(Set(watches.take(stream).map(\.watchID)) == left)
            watches.hub.receive(.cancel(next), on: stream)
            left.remove(next)
            try watches.settle()
            _ = watches.take(stream)
        }
        try watches.store.put("k", "last")
        try watches.settle()
        #expect(watches.take(stream).isEmpty)
    }
}
