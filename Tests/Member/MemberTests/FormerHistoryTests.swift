import Base
import ClusterSimulation
import MartletAuth
import MartletEtcdProto
import MartletMVCC
import MartletMemberCore
import MartletWatch
import Platform
import Simulation
import SwiftProtobuf
import Testing

/// After a restore or a recovery, clients come with revisions and tokens of a history that the cluster no longer has. A
/// read index tells them from clients that are merely ahead of a lagging member.
@Suite struct FormerHistoryTests {
    // MARK: Watches

    /// One stream at a member, and the cancellations that its client has got.
    private struct Watching {
        let cluster: SimulatedCluster
        let member: Int
        var hub: WatchHub = WatchHub(header: ResponseHeader(clusterID: ClusterID(1), memberID: .none, term: .zero))
        var created: Int = 0
        /// The compacted revision with which each watch was cancelled, by watch ID.
        var cancelled: [Int64: Int64] = [:]

        init(at member: Int, _ cluster: SimulatedCluster) {
            self.cluster = cluster
            self.member = member
            _ = hub.open()
        }

        mutating func watch(from revision: Int64, id: Int64) {
            var description = WatchDescription(WatchSubject(KeyRange(key: Array("k".utf8), rangeEnd: [])))
            description.startRevision = revision
            description.id = id
            hub.receive(.create(description), on: 0)
        }

        /// Runs the cluster and the hub for `steps` steps of 10 ms.
        mutating func run(steps: Int = 20) throws {
            for _ in 0..<steps {
                cluster[member].post(hub.takeFeedRequests().map { ClientRequest(callID: 0, body: .watch($0)) })
                try cluster.step()
                for message in cluster[member].takeWatchMessages() { hub.receive(message) }
                var responses: [[UInt8]] = []
                hub.takeOutput { _, output in responses += output.messages.map { Array(output.bytes[$0]) } }
                for response in try responses.map({ try Etcdserverpb_WatchResponse(serializedBytes: $0) }) {
                    if response.created { created += 1 }
                    if response.canceled { cancelled[response.watchID] = response.compactRevision }
                }
            }
        }
    }

    @Test(arguments: 0..<2) func aWatchFarAheadIsCancelledAtTheCurrentRevision(offset: Int) throws {
        let cluster = try SimulatedCluster.ready()
        let member: Int = (try #require(cluster.leader) + offset) % 3
        try put("k", "v", at: member, cluster)
        var watching = Watching(at: member, cluster)
        let starts: [Int64] = [100_002, 100_003, 1 << 62, 1 << 62 + 1, .max - 2]
        for (place, start) in starts.enumerated() { watching.watch(from: start, id: Int64(place + 1)) }
        try watching.run()
        #expect(watching.created == 5 && watching.cancelled == [2: 2, 3: 2])
        #expect(watching.hub.watcherCount == 3)
    }

    @Test func aLaggingMemberJudgesAWatchByTheClustersRevision() throws {
        let cluster = try SimulatedCluster.ready()
        let leader: Int = try #require(cluster.leader)
        let lagging: Int = (leader + 1) % 3
        cluster.cutOff = [lagging]
        for _ in 0..<5 { try put("k", "v", at: leader, cluster) }
        var watching = Watching(at: lagging, cluster)
        watching.watch(from: 100_006, id: 1)
        watching.watch(from: 100_007, id: 2)
        // The member is without a leader for longer than any request waits.
        try watching.run(steps: 800)
        #expect(watching.created == 2 && watching.cancelled.isEmpty)
        cluster.cutOff = []
        try watching.run(steps: 100)
        #expect(watching.cancelled == [2: 6])
    }

    /// The second watch takes the place of the first in the hub, but the first read index is too old for it.
    @Test func aWatchIsJudgedOnlyByALaterReadIndex() {
        let header = ResponseHeader(clusterID: ClusterID(1), memberID: .none, term: .zero)
        var hub = WatchHub(header: header)
        let stream: Int = hub.open()
        func create(id: Int64) {
            var description = WatchDescription(WatchSubject(KeyRange(key: [1], rangeEnd: [])))
            description.startRevision = 500_000
            description.id = id
            hub.receive(.create(description), on: stream)
            for case .revision(let request, _, _) in hub.takeFeedRequests() {
                hub.receive(.answer(.revision(current: 1, compacted: -1, published: 1), to: request, header))
            }
        }
        create(id: 1)
        #expect(hub.takeFeedRequests() == [.confirmRevision])
        hub.receive(.cancel(1), on: stream)
        create(id: 2)
        #expect(hub.takeFeedRequests().isEmpty)
        hub.receive(.confirmedRevision(1))
        #expect(hub.watcherCount == 1 && hub.takeFeedRequests() == [.confirmRevision])
        hub.receive(.confirmedRevision(499_999))
        #expect(hub.watcherCount == 1 && hub.takeFeedRequests().isEmpty)
    }

    // MARK: Tokens

    /// A token may end with the index before its login's, so one that names the applied index waits too.
    @Test(arguments: 0..<2, [0, 1, 1_000] as [UInt64])
    func aTokenWithoutAnEntryIsRefusedAfterAReadIndex(offset: Int, ahead: UInt64) throws {
        let site = try UsersSite()
        let member: SimulatedMember = site.cluster[(site.leader + offset) % 3]
        let token: ClientCredentials = .simpleToken("old.\(member.core.committedIndex.rawValue + ahead)")
        let watch = FeedRequest.revision(
            .init(number: 1, stream: 0), range: KeyRange(key: Array("k0".utf8), rangeEnd: []), hasPrevious: false)
        member.post([
            ClientRequest(callID: 1, body: try KV.get("k0"), credentials: token),
            ClientRequest(callID: 2, body: try KV.put("k0", "v"), credentials: token),
            ClientRequest(callID: 0, body: .watch(watch), credentials: token),
        ])
        try site.cluster.pass(.milliseconds(100))
        #expect(member.responses == [1: .failure(.invalidAuthToken), 2: .failure(.invalidAuthToken)])
        guard case .answer(.refused(let reason, _), _, _)? = member.takeWatchMessages().first else {
            Issue.record("the watch has not been refused")
            return
        }
        #expect(reason == EtcdError.invalidAuthToken.textInGo)
    }

    @Test func aTokenWaitsAtAMemberThatHasTheReadIndexButNotItsEntry() throws {
        let site = try UsersSite()
        let lagging: Int = (site.leader + 1) % 3
        site.cluster.stopReading(lagging, capacity: 100)
        let token: ClientCredentials = try site.credentials(.simpleToken)
        site.cluster[lagging].post([ClientRequest(callID: 1, body: try KV.get("k0"), credentials: token)])
        try site.cluster.pass(.milliseconds(600))
        #expect(site.cluster[lagging].responses.isEmpty)
        site.cluster.resumeReading(lagging)
        #expect(try KV.pairs(site.response(1, at: lagging).get()) == ["k0": "old"])
    }
}
