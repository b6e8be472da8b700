import Base
import ClusterSimulation
import MartletMemberCore
import Platform
import Testing

@Suite("The table of waiting requests") struct PendingRequestTests {
    private func at(_ seconds: Int) -> Instant { Instant(nanoseconds: UInt64(seconds) * 1_000_000_000) }

    private func address(_ callID: UInt64) -> RequestToken { RequestToken(sink: 0, callID: callID) }

    @Test("The ID of an ended request does not name a later one in its slot", arguments: [1, 10_000])
    func staleIDs(count: UInt64) {
        var table = PendingRequests()
        let former = (0..<count).map { table.insert(PendingRequest(address($0), .token)) }
        #expect(table.removeAll { _ in true }.map(\.id) == former)
        table.shrink()
        let later = table.insert(PendingRequest(address(count), .token))
        #expect(former.compactMap { table.remove($0) }.isEmpty)
        #expect(table.remove(later)?.address == address(count))
    }

    @Test("After a burst the table shrinks, even if it is never empty")
    func shrinking() {
        var table = PendingRequests()
        let burst = (0..<10_000).map { table.insert(PendingRequest(address($0), .token)) }
        for id in burst.dropLast() { _ = table.remove(id) }
        table.shrink()
        #expect(table.contains(burst[9_999]))
        let later = table.insert(PendingRequest(address(10_000), .token))
        _ = table.remove(burst[9_999])
        table.shrink()
        #expect(table.capacity == 1)
        #expect(table.remove(later)?.address == address(10_000))
    }

    @Test("A cancellation leaves a proposed write alone, and is kept for the reads of its transaction")
    func earlyCancellation() {
        var table = PendingRequests()
        let write = table.insert(PendingRequest(address(1), .write(proposal: 7, since: at(0), isNested: false)))
        #expect(table.cancel(address(1))?.id == nil)
        table.shrink()
        #expect(table.contains(write))
        let answers = [2, 1, 1].map { table.takeCancellation(of: address($0)) }
        #expect(answers == [false, true, false])
    }

    @Test("Each request leaves the table once, as a plain list says", arguments: 1...20 as ClosedRange<UInt64>)
    func model(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        var table = PendingRequests()
        var issued: [PendingID] = []
        var waiting: [(id: PendingID, callID: UInt64, deadline: Instant, isCancellable: Bool)] = []
        for second in 0..<500 {
            let chosen = Int.random(in: 0...issued.count, using: &random)
            let ended: [PendingID]
            let expected: [PendingID]
            switch Int.random(in: 0..<6, using: &random) {
            case 0:
                ended = table.removeExpired(at: at(second)).map(\.id)
                expected = waiting.filter { $0.deadline <= at(second) }.map(\.id)
            case 1:
                ended = table.cancel(address(UInt64(chosen))).map { [$0.id] } ?? []
                expected = waiting.filter { $0.callID == chosen && $0.isCancellable }.map(\.id)
            case 2 where chosen < issued.count:
                ended = table.remove(issued[chosen]) == nil ? [] : [issued[chosen]]
                expected = waiting.filter { $0.callID == chosen }.map(\.id)
            default:
                let callID = UInt64(issued.count)
                let deadline = at(second + Int.random(in: 1...200, using: &random))
                let isCancellable = Bool.random(using: &random)
                let id = table.insert(PendingRequest(address(callID), isCancellable ? .hash : .token, until: deadline))
                issued.append(id)
                waiting.append((id, callID, deadline, isCancellable))
                continue
            }
            waiting.removeAll { expected.contains($0.id) }
            #expect(ended == expected, "seed \(seed), step \(second)")
            #expect(table.count == waiting.count, "seed \(seed), step \(second)")
        }
    }

    @Test("The simulator notices a second response, a lost call, and a call that outlasts its member")
    func ledger() throws {
        var ledger = RequestLedger()
        ledger.accept([1, 2].map { ClientRequest(callID: $0, body: .status) })
        ledger.accept([ClientRequest(callID: 2, body: .cancel)])
        try ledger.end([1])
        try ledger.reconcile(waiting: 1, hasMemberFailed: false)
        #expect(throws: RequestLedger.Violation.unexpectedResponse(callID: 1)) { try ledger.end([1]) }
        #expect(throws: RequestLedger.Violation.mismatch(unanswered: 1, waiting: 0)) {
            try ledger.reconcile(waiting: 0, hasMemberFailed: false)
        }
        #expect(throws: RequestLedger.Violation.waitingAfterFailure(1)) {
            try ledger.reconcile(waiting: 1, hasMemberFailed: true)
        }
    }
}
