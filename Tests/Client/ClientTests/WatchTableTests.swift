import Base
import Foundation
import MartletClient
import MartletEtcdProto
import SwiftProtobuf
import Testing

/// The table against a model of a member, with slow readers, broken streams and stale tokens.
@Suite struct WatchTableTests {
    private struct Model {
        struct Stream {
            var isOpen = false
            var hasStaleToken = false
            var requests: [Etcdserverpb_WatchRequest] = []
            var responses: [Etcdserverpb_WatchResponse] = []
            /// The next revision of each.
            var watches: [Int64: Int64] = [:]
        }

        /// Five of them pause a watch.
        static let value = Data(count: WatchTable.maxWaitingBytes / 4)

        var table = WatchTable(canLogIn: true)
        var streams: [Int: Stream] = [:]
        var revision: Int64 = 1
        /// The next revision that each reader expects.
        var readers: [Int: Int64] = [:]
        var lost: Set<Int> = []
        var resumptions = 0

        mutating func carryOut() {
            for action in table.takeActions() {
                switch action {
                case .open(let id, _): streams[id] = Stream()
                case .send(let id, let request): streams[id]?.requests.append(request)
                case .close(let id): streams[id] = nil
                case .wake: break
                }
            }
        }

        mutating func serve(_ id: Int) {
            guard var stream = streams[id] else { return }
            guard stream.isOpen else {
                streams[id]?.isOpen = true
                return table.opened(id, at: .init(cluster: 1, revision: revision))
            }
            for request in stream.requests {
                guard case .createRequest(let create) = request.requestUnion else {
                    stream.watches[request.cancelRequest.watchID] = nil
                    stream.responses.append(.with { ($0.watchID, $0.canceled) = (request.cancelRequest.watchID, true) })
                    continue
                }
                var response = Etcdserverpb_WatchResponse.with { ($0.created, $0.watchID) = (true, create.watchID) }
                if stream.hasStaleToken {
                    (response.canceled, response.watchID, response.cancelReason) = (
                        true, -1, EtcdError.invalidAuthToken.textInGo
                    )
                } else {
                    stream.watches[create.watchID] = create.startRevision
                }
                stream.responses.append(response)
            }
            stream.requests = []
            for (number, next) in stream.watches.sorted(by: <) where next <= revision {
                let event = Mvccpb_Event.with { ($0.kv.modRevision, $0.kv.value) = (next, Self.value) }
                stream.responses.append(.with { ($0.watchID, $0.events) = (number, [event]) })
                stream.watches[number] = next + 1
            }
            streams[id] = stream
        }

        mutating func deliver(_ id: Int) throws {
            for response in streams[id]?.responses ?? [] { try table.received(response, on: id) }
            streams[id]?.responses = []
        }

        /// - Returns: the number of changes that were waiting, if it has taken all.
        mutating func read(_ id: Int, atMost count: Int) throws -> Int {
            var changes = 0
            for _ in 0..<count {
                switch try table.take(id)?.get() {
                case nil: return changes
                case .response(let response):
                    try #require(response.events.map(\.kv.modRevision) == [readers[id]] && !lost.contains(id))
                    (readers[id], changes) = (readers[id].map { $0 + 1 }, changes + 1)
                case .lostContact: try #require(lost.insert(id).inserted)
                case .resumed(let revision):
                    try #require(readers[id] == revision + 1)
                    lost.remove(id)
                    resumptions += 1
                }
            }
            return changes
        }
    }

    @Test(arguments: UInt64(1)...4) func eachReaderGetsEachRevisionOnce(batch: UInt64) throws {
        var (resumptions, mostStreams) = (0, 0)
        for seed in batch * 25..<batch * 25 + 25 {
            var (random, model) = (SeededGenerator(seed: seed), Model())
            for _ in 0..<600 {
                let stream = model.streams.keys.sorted().randomElement(using: &random) ?? 0
                let reader = model.readers.keys.sorted().randomElement(using: &random) ?? 0
                switch Int.random(in: 0..<100, using: &random) {
                case 0..<8:
                    let start = Int64.random(in: 1...model.revision + 1, using: &random)
                    model.readers[model.table.add(.with { $0.startRevision = start })] = start
                case 8..<10:
                    model.table.remove(reader)
                    model.readers[reader] = nil
                case 10..<11: model.table.broke(stream, ClientError(.unavailable, "cut"))
                case 11..<14:
                    if model.streams[stream]?.watches.isEmpty == false { model.streams[stream]?.hasStaleToken = true }
                case 14..<18: model.revision += 1
                case 18..<50: model.serve(stream)
                case 50..<80: try model.deliver(stream)
                default:
                    #expect(try model.read(reader, atMost: .random(in: 1...9, using: &random)) <= 5, "seed \(seed)")
                }
                model.carryOut()
                mostStreams = max(mostStreams, model.streams.count)
            }
            for _ in 0..<1_000 where model.readers.values.contains(where: { $0 <= model.revision }) {
                for id in model.streams.keys.sorted() {
                    model.serve(id)
                    try model.deliver(id)
                }
                for id in model.readers.keys.sorted() { _ = try model.read(id, atMost: 9) }
                model.carryOut()
            }
            #expect(model.readers.values.allSatisfy { $0 == model.revision + 1 }, "seed \(seed)")
            for id in model.readers.keys.sorted() { model.table.remove(id) }
            model.carryOut()
            #expect(model.streams.isEmpty, "seed \(seed)")
            resumptions += model.resumptions
        }
        #expect(resumptions > 100 && (2...WatchTable.maxStreams).contains(mostStreams))
    }

    @Test(arguments: [(1, 10, false), (1, 9, true), (2, 11, true), (0, 0, false)] as [(UInt64, Int64, Bool)])
    func aWatchEndsInAnotherHistory(cluster: UInt64, revision: Int64, ends: Bool) throws {
        var table = WatchTable(canLogIn: false)
        let id = table.add(.with { $0.startRevision = 11 }, seen: .init(cluster: 1, revision: 10))
        table.opened(1, at: .init(cluster: cluster, revision: revision))
        #expect(table.hasNews(for: id) == ends)
        // What a stream has read before says nothing about a watch that joins it.
        let other = table.add(.with { $0.startRevision = 1 })
        table.opened(2, at: .init(cluster: cluster, revision: revision))
        let late = table.add(.with { $0.startRevision = 21 }, seen: .init(cluster: 1, revision: 20))
        try table.received(.with { $0.created = true }, on: ends ? 2 : 1)
        try table.received(.with { ($0.created, $0.watchID) = (true, 1) }, on: ends ? 2 : 1)
        #expect(!table.hasNews(for: other) && !table.hasNews(for: late))
    }

    @Test func aRequestThatGetsNoAnswerIsNoticed() throws {
        var table = WatchTable(canLogIn: false)
        _ = table.add(Etcdserverpb_WatchCreateRequest())
        table.opened(1, at: .init())
        #expect([table.isStuck(1), table.isStuck(1)] == [false, true])
        try table.received(.with { $0.created = true }, on: 1)
        #expect([table.isStuck(1), table.isStuck(1)] == [false, false])
    }

    @Test func otherEventsDoNotHideThatForLong() throws {
        var table = WatchTable(canLogIn: false)
        for _ in 0..<2 { _ = table.add(Etcdserverpb_WatchCreateRequest()) }
        table.opened(1, at: .init())
        try table.received(.with { ($0.created, $0.watchID) = (true, 1) }, on: 1)
        let verdicts = try (0..<4).map { _ in
            try table.received(.with { $0.watchID = 1 }, on: 1)
            return table.isStuck(1)
        }
        #expect(verdicts == [false, false, false, true])
    }

    @Test func aWatchWithoutEventsNoticesARestore() throws {
        var table = WatchTable(canLogIn: false)
        let id = table.add(.with { $0.startRevision = 55 })
        table.opened(1, at: .init(cluster: 1, revision: 54))
        try table.received(.with { $0.created = true }, on: 1)
        table.broke(1, ClientError(.unavailable, "cut"))
        table.opened(2, at: .init(cluster: 1, revision: 2))
        #expect(try table.take(id)?.get() == .lostContact(ClientError(.unavailable, "cut")))
        #expect(#expect(throws: ClientError.self) { try table.take(id)?.get() }?.code == .compacted)
    }

    /// - Returns: the revision from which each watch asks to go on after the stream has broken.
    private func resumptions(_ table: inout WatchTable, count: Int) throws -> [Int64] {
        table.broke(1, ClientError(.unavailable, "cut"))
        _ = table.takeActions()
        table.opened(2, at: .init())
        for number in 1...Int64(count) {
            try table.received(.with { ($0.created, $0.watchID) = (true, number) }, on: 2)
        }
        return table.takeActions().compactMap {
            if case .send(_, let request) = $0 { request.createRequest.startRevision } else { nil }
        }
    }

    @Test(arguments: [false, true]) func onlyExactProgressMovesAWatch(isExact: Bool) throws {
        var table = WatchTable(canLogIn: false)
        let id = table.add(.with { $0.startRevision = 5 })
        table.opened(1, at: .init())
        try table.received(.with { ($0.created, $0.watchID, $0.header.revision) = (true, 1, 9) }, on: 1)
        if isExact { table.advanceQuietWatches(on: 1) } else { table.requestProgress() }
        try table.received(.with { ($0.watchID, $0.header.revision) = (-1, 9) }, on: 1)
        #expect(table.hasNews(for: id) == !isExact, "a reader gets the answers that it has asked for")
        #expect(try resumptions(&table, count: 1) == [isExact ? 10 : 5])
    }

    @Test func progressFromBeforeItsCreationMovesNoWatch() throws {
        var table = WatchTable(canLogIn: false)
        _ = table.add(.with { $0.startRevision = 5 })
        table.opened(1, at: .init())
        try table.received(.with { ($0.created, $0.watchID, $0.header.revision) = (true, 1, 9) }, on: 1)
        table.advanceQuietWatches(on: 1)
        _ = table.add(.with { $0.startRevision = 2 })
        try table.received(.with { ($0.created, $0.watchID, $0.header.revision) = (true, 2, 9) }, on: 1)
        try table.received(.with { ($0.watchID, $0.header.revision) = (-1, 9) }, on: 1)
        #expect(try resumptions(&table, count: 2) == [10, 2])
    }

    @Test func versionsWithExactProgress() {
        let versions = ["3.3.27", "3.4.30", "3.4.31", "3.5.1", "3.5.12", "3.5.13", "3.6.0-rc.1", "3.7.1", "4.4.0", ""]
        #expect(
            versions.filter(WatchTable.hasExactProgress) == ["3.4.31", "3.5.13", "3.6.0-rc.1", "3.7.1", "4.4.0"])
    }

    @Test func fragmentsAreJoinedAndABusyMemberEndsNoWatch() throws {
        var table = WatchTable(canLogIn: false)
        let id = table.add(.with { $0.startRevision = 5 })
        table.opened(1, at: .init())
        let busy = Etcdserverpb_WatchResponse.with {
            ($0.created, $0.canceled, $0.cancelReason) = (true, true, "etcdserver: too many requests")
        }
        #expect(throws: ClientError.self) { try table.received(busy, on: 1) }
        try table.received(.with { $0.created = true }, on: 1)
        let event = Mvccpb_Event.with { $0.kv.modRevision = 5 }
        try table.received(.with { ($0.events, $0.fragment) = ([event], true) }, on: 1)
        #expect(!table.hasNews(for: id))
        try table.received(.with { $0.events = [event] }, on: 1)
        #expect(try table.take(id)?.get() == .response(.with { $0.events = [event, event] }))
    }
}
