import MartletAdministration
import MartletClient
import TestSupport
import Testing

@Suite(.needsOwnProcess) struct PodProbeTests {
    private func running(leader: Int) -> PodProbe {
        .running(
            MetricSamples(
                """
                etcd_server_has_leader \(leader)
                etcd_server_id{server_id="a"} 1
                etcd_network_known_peers{Local="a",Remote="a"} 1
                etcd_network_known_peers{Local="a",Remote="1b"} 1
                etcd_network_known_peers{Local="a",Remote="b"} 1
                etcd_network_active_peers{Local="a",Remote="1b"} 1
                etcd_network_active_peers{Local="a",Remote="b"} 0
                """))
    }

    @Test func aMemberIsAliveIfItOrAPeerSaysSo() {
        let members: [UInt64] = [0xA, 0x1B, 0xB, 0xC]
        #expect(members.map(running(leader: 1).seesAlive) == [true, true, false, false])
    }

    @Test func silenceIsNoLostQuorum() {
        #expect(QuorumEvidence([.stopped, .unreachable, .unreachable]) == .unknown)
        #expect(QuorumEvidence([.stopped, .stopped]) == .lost)
        #expect(QuorumEvidence([running(leader: 0), .unreachable]) == .lost)
        #expect(QuorumEvidence([running(leader: 0), .unreachable, .unreachable]) == .unknown)
        #expect(QuorumEvidence([running(leader: 0), running(leader: 1), .stopped]) == .serving(members: 3))
    }

    /// The name is malformed, so no DNS is asked. Tests/Systems/chart has the name server that does not answer.
    @Test func aPodWithoutAnAddressIsStopped() async {
        #expect(QuorumEvidence(await PodProbe.all(["db-0..invalid"], EtcdClient.Configuration())) == .lost)
    }

    @Test func aFailedHandshakeIsNoStoppedMember() async throws {
        guard let martlet = Programs.martlet(for: "probes of pods") else { return }
        try await withDirectory { directory in
            let server = try await TestServer.start(martlet, .init(dataDirectory: directory + "/data"))
            func evidence(_ schemes: String...) async -> QuorumEvidence {
                let endpoints = schemes.map { "\($0)://\(server.endpoint)" }
                return QuorumEvidence([await PodProbe.one(at: endpoints, EtcdClient.Configuration())])
            }
            #expect(await evidence("https") == .unknown)
            try await eventually { await evidence("https", "http") == .serving(members: 1) }
            await server.stop()
            #expect(await evidence("http") == .lost)
        }
    }
}
