import Base
import MartletEtcdProto
import MartletMemberCore
import MartletMemberRuntime
import MartletWatch
import Platform
import RaftCore
import Testing

@Suite("The member's queues") struct QueueTests {
    private func at(_ seconds: Int) -> Instant { Instant(nanoseconds: UInt64(seconds) * 1_000_000_000) }

    /// IDs for reads, indexed by the numbers with which the tests name them.
    private let ids: [PendingID] = {
        var table = PendingRequests()
        return (0...40).map { table.insert(PendingRequest(RequestToken(sink: 0, callID: $0), .walWrite)) }
    }()

    @Test("Request IDs are etcd's: member, start time, counter from 1, wrapping inside 48 bits")
    func requestIDs() {
        var ids = RequestIDGenerator(member: MemberID(0xcb26_3faf_f256_6314), unixMilliseconds: 0x1_20a2_0a11_d191)
        #expect(ids.next() == 0x6314_a20a_11d1_9101)
        #expect(ids.next() == 0x6314_a20a_11d1_9102)
        var last = RequestIDGenerator(member: MemberID(1), unixMilliseconds: 0xFF_FFFF_FFFF)
        for _ in 0..<255 { _ = last.next() }
        #expect(last.next() == 0x0001_0000_0000_0000)
    }

    @Test("One round serves all reads that came before it; later ones wait for the next")
    func reads() {
        var reads = LinearizableReads()
        reads.enqueue(ids[1])
        reads.enqueue(ids[2])
        #expect(reads.needsRound(at: at(0)))
        reads.beginRound(100, at: at(0))
        reads.enqueue(ids[3])
        #expect(!reads.needsRound(at: at(0)))
        reads.confirm(99, at: LogIndex(4))
        #expect(reads.takeReadable(applied: .max).isEmpty)
        reads.confirm(100, at: LogIndex(5))
        #expect(reads.takeReadable(applied: LogIndex(4)).isEmpty)
        #expect(reads.takeReadable(applied: LogIndex(5)) == [ids[1], ids[2]])
        #expect(reads.needsRound(at: at(0)))
        #expect(reads.count == 1)
    }

    @Test("A round without an answer is started anew with all reads, except those that have ended")
    func slowRound() {
        var reads = LinearizableReads()
        reads.enqueue(ids[1])
        reads.beginRound(1, at: at(0))
        reads.enqueue(ids[2])
        #expect(reads.needsRound(at: at(1)))
        reads.beginRound(2, at: at(1))
        #expect(reads.slowRounds == 1)
        reads.keep { $0 != ids[1] }
        reads.confirm(2, at: LogIndex(1))
        #expect(reads.takeReadable(applied: LogIndex(1)) == [ids[2]])
    }

    @Test("A late answer serves its own round and the earlier ones, and no later read")
    func lateAnswers() {
        var reads = LinearizableReads()
        for round in 1...40 {
            reads.enqueue(ids[round])
            reads.beginRound(UInt64(round), at: at(round))
        }
        reads.confirm(1, at: LogIndex(1))
        #expect(reads.takeReadable(applied: .max).isEmpty, "only so many rounds are kept")
        reads.confirm(38, at: LogIndex(1))
        #expect(reads.takeReadable(applied: .max) == Array(ids[1...38]))
        #expect(reads.count == 2 && reads.stateAsOf == at(38))
    }

    @Test("Appends of one batch are merged unless one overwrites what another wrote")
    func mergedAppend() {
        func entries(_ indexes: ClosedRange<Int>, term: UInt64) -> [Entry] {
            indexes.map { Entry(term: Term(term), index: LogIndex(UInt64($0))) }
        }
        var merged = MergedAppend()
        let state = HardState(term: Term(1), vote: MemberID(1), commit: LogIndex(1))
        let taken = [
            merged.merge(sequence: 1, hardState: state, entries: entries(1...2, term: 1), sync: true),
            merged.merge(sequence: 2, hardState: nil, entries: [], sync: false),
            merged.merge(sequence: 3, hardState: nil, entries: entries(3...3, term: 1), sync: true),
            merged.merge(sequence: 4, hardState: nil, entries: entries(2...3, term: 2), sync: true),
        ]
        #expect(taken == [true, true, true, false])
        #expect(merged.sequence == 3)
        #expect(merged.entries.map(\.index.rawValue) == [1, 2, 3])
        #expect(merged.hardState == state)
        #expect(merged.sync)
    }

    @Test("Answers are collected per sink; a failed encoding leaves no bytes behind")
    func outbox() {
        var outbox = ResponseBuffer()
        outbox.answer(RequestToken(sink: 1, callID: 7)) { $0.append(contentsOf: [1, 2, 3]) }
        outbox.answer(RequestToken(sink: 1, callID: 8)) { bytes throws(EtcdError) in
            bytes.append(9)
            throw .compacted
        }
        outbox.answer(RequestToken(sink: 0, callID: 9), with: [4, 5][...])
        var delivered: [(sink: SinkID, batch: ResponseBatch)] = []
        outbox.drain(into: &delivered)
        #expect(delivered.map(\.sink) == [0, 1])
        #expect(delivered[0].batch.bytes == [4, 5])
        #expect(delivered[1].batch.bytes == [1, 2, 3])
        #expect(delivered[1].batch.responses.map(\.error) == [nil, .compacted])
        outbox.drain(into: &delivered)
        #expect(delivered.count == 2, "nothing is left")

        outbox.answer(RequestToken(sink: 0, callID: 10), with: [6][...])
        outbox.report(.leaderLost, to: 2)
        outbox.drain(into: &delivered)
        #expect(delivered.dropFirst(2).map(\.sink) == [2, 0], "what is for watches comes first")
    }

    @Test("Long responses keep their order, and stay ahead of the reports about watches")
    func longResponses() {
        var outbox = ResponseBuffer()
        outbox.report(.leaderLost, to: 0)
        let messages = [3, 100_000, 5, 7, 100_000].enumerated().map { [UInt8](repeating: UInt8($0), count: $1) }
        for message in messages {
            let address = RequestToken(sink: 0, callID: UInt64(message[0]))
            if message[0] == 3 {
                outbox.answer(address, taking: message)
            } else {
                outbox.answer(address, with: message[...])
            }
        }
        var delivered: [(sink: SinkID, batch: ResponseBatch)] = []
        outbox.drain(into: &delivered)
        let batches = delivered.map(\.batch)
        #expect(batches.flatMap { batch in batch.responses.map { Array(batch.bytes[$0.range]) } } == messages)
        #expect(batches.map(\.watches.count) == [0, 0, 1])
    }
}
