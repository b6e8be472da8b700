import Base
import MartletMemberCore
import MartletPeerTransport
import Platform
import Testing

@Suite struct LeaseRequestQueueTests {
    private let start = Instant(nanoseconds: 0)

    private func request(_ number: UInt64, of client: UInt32) -> ForwardedLeaseRequest {
        var request = ForwardedLeaseRequest(
            number: number, request: LeaseRequest(.keepAlive, of: LeaseID(1)), leader: MemberID(2))
        request.client = RequestToken(sink: 0, callID: number, client: client).client
        request.deadline = start + .seconds(7)
        return request
    }

    @Test(arguments: 1...4 as ClosedRange<UInt64>) func aFloodIsBoundedAndDelaysNoOtherClient(seed: UInt64) {
        var (queue, random) = (LeaseRequestQueue(), SeededGenerator(seed: seed))
        var (inFlight, ended, asked) = ([ForwardedLeaseRequest](), [UInt64](), UInt64(0))
        while asked < 1500 || !inFlight.isEmpty {
            let isNew = asked < 1500 && (inFlight.isEmpty || random.next() % 4 > 0)
            let changed: ForwardedLeaseRequest
            if isNew {
                changed = request(asked, of: random.next() % 10 > 0 ? 0 : .random(in: 1...20, using: &random))
                asked += 1
                queue.append(changed)
            } else {
                changed = inFlight.remove(at: .random(in: inFlight.indices, using: &random))
                queue.finish(changed.client)
                ended.append(changed.number)
                if random.next() % 300 == 0 { ended += queue.takeWaiting(of: changed.client).map(\.number) }
            }
            while let next = queue.next(of: changed.client, at: start) { inFlight.append(next) }
            #expect(inFlight.count <= PeerLimits.leaseRequests + 20)
            #expect(!isNew || inFlight.contains { $0.client == changed.client })
        }
        #expect(ended.sorted() == Array(0..<asked) && queue.isEmpty)
    }

    @Test func aRequestThatHasTimedOutIsDropped() {
        var queue = LeaseRequestQueue()
        let late = request(1, of: 1)
        queue.append(late)
        let next = queue.next(of: late.client, at: start + .seconds(7))
        #expect(next == nil && queue.isEmpty)
    }
}
