import MartletAdministration
import MartletClient
import Testing

@Suite struct StatefulSetPodTests {
    private func member(_ ordinal: UInt64, isLearner: Bool = false, hasStarted: Bool = true) -> Member {
        Member(
            id: 100 + ordinal, name: hasStarted ? "my-db-\(ordinal)" : "",
            peerURLs: ["https://my-db-\(ordinal).svc:2380"],
            isLearner: isLearner)
    }

    @Test func aPodWithoutDataStartsOnlyAsANewLearner() throws {
        let pod = try StatefulSetPod("my-db-1", of: 3, in: "svc", peerScheme: "https")
        #expect(pod.others == [0, 2] && pod.step(among: [member(0), member(11)]) == .addLearner)
        // A voter that has not published its name may have voted all the same.
        for lost in [member(1), member(1, isLearner: true), member(1, hasStarted: false)] {
            #expect(pod.step(among: [member(0), lost]) == .remove(101))
        }
        #expect(
            pod.step(among: [member(0), member(1, isLearner: true, hasStarted: false)])
                == .start(id: 101, initialCluster: "my-db-0=https://my-db-0.svc:2380,my-db-1=https://my-db-1.svc:2380"))
    }

    @Test func onlyPodsBeyondTheReplicasAreSurplus() throws {
        let pod = try StatefulSetPod("my-db-0", of: 2, in: "svc", peerScheme: "https")
        let outside = Member(id: 7, name: "my-db-5", peerURLs: ["https://elsewhere:2380"])
        #expect(pod.surplus(among: [member(0), member(10), member(2), outside]).map(\.id) == [110, 102])
        #expect(pod.surplus(among: [member(0), member(1), outside]).isEmpty)
    }

    @Test(arguments: [
        ("http://db-1.db-headless.copy.svc.cluster.local:2380", false),
        ("https://DB-1.db-headless.copy.svc.cluster.local.:2380", false),
        ("http://db-1.db-headless.copy.svc:2380", false), ("http://localhost:2380", false), ("", false),
        ("http://db-1.db-headless.production.svc.cluster.local:2380", true),
        ("http://db-1.db-headless.cop.svc:2380", true), ("http://db-1.db-headless.copy.svc.other.local:2380", true),
        ("http://db-11.db-headless.copy.svc.cluster.local:2380", true),
    ])
    func anotherPodsAddressIsForeign(url: String, isForeign: Bool) throws {
        let pod = try StatefulSetPod("db-1", of: 3, in: "db-headless.copy.svc.cluster.local", peerScheme: "http")
        #expect(pod.foreignURL(among: [url]) == (isForeign ? url : nil))
        #expect(pod.foreignURL(among: [url, pod.peerURL]) == nil)
    }

    @Test func onlyAPodWithALeaderRaisesADoubt() {
        func page(leader: Int) -> MetricSamples {
            MetricSamples(
                """
                etcd_server_has_leader \(leader)
                etcd_network_known_peers{Local="a",Remote="1b"} 1
                etcd_network_active_peers{Local="a",Remote="b"} 0
                """)
        }
        #expect(page(leader: 1).hasLeader(without: 0xB) && !page(leader: 1).hasLeader(without: 0x1B))
        #expect(!page(leader: 0).hasLeader(without: 0xB) && !MetricSamples("").hasLeader(without: 0xB))
    }

    @Test(arguments: [("db", 3, "http"), ("db-x", 3, "http"), ("db-0", 0, "http"), ("db-0", 3, "unix")])
    func badSettingsAreRefused(name: String, replicas: Int, scheme: String) {
        #expect(throws: AdministrationError.self) {
            try StatefulSetPod(name, of: replicas, in: "svc", peerScheme: scheme)
        }
    }
}
