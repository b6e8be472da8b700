import Foundation
import MartletEtcdProto
import MartletMVCC
import MartletWatch
import StoreTestSupport
import SwiftProtobuf
import Testing

@Suite struct QuietSinksTests {
    private func publication(of key: String, _ store: TestStore) throws -> FeedMessage {
        var batch = EventBatch(from: store.store.currentRevision + 1)
        _ = try store.put(.with { $0.key = Data(key.utf8) })
        _ = try store.store.readEvents(into: &batch)
        return .published(batch, TestStore.header)
    }

    private func watch(_ key: String, to end: String = "") -> FeedRequest {
        .revision(
            .init(number: 1, stream: 0), range: KeyRange(key: Array(key.utf8), rangeEnd: Array(end.utf8)),
            hasPrevious: false)
    }

    @Test func onlyConcernedSinksAreWokenAndTheOthersMissNothing() throws {
        let store = try TestStore()
        var sinks = QuietSinks()
        for (sink, request) in [watch("a"), watch("a", to: "c"), watch("x"), watch("a", to: "c")].enumerated() {
            sinks.note(request, from: sink)
        }
        #expect(sinks.route(try publication(of: "a", store), to: [0, 1, 2, 3]) == [0, 1, 3])
        sinks.note(.leave, from: 3)
        sinks.note(watch("y"), from: 3)
        #expect(sinks.route(try publication(of: "b", store), to: [0, 1, 2, 3]) == [1])
        #expect(sinks.waiting == [0, 2, 3])
        var revisions: [Int64] = []
        for case .published(let batch, _) in sinks.release(2) { revisions.append(batch.last) }
        #expect(revisions == [2, 3] && sinks.waiting == [0, 3])
        for number in 0..<5000 { sinks.note(watch("k\(number)"), from: 2) }
        #expect(sinks.route(try publication(of: "z", store), to: [0, 1, 2, 3]) == [2])
    }
}
