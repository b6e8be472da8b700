import Base
import LoggingTestSupport
import MartletMemberCore
import MartletMemberRuntime
import MartletPeerTransport
import RaftCore
import TestSupport
import Testing

@Suite(.serialized, .needsOwnProcess) struct SpareLinesTests {
    /// While one line waits for the answer to a probe, the other is left free for what cannot wait.
    @Test func oneLineIsAlwaysLeftFree() async throws {
        // What a leader that hears nobody sees of its peers.
        let silent = try await RoguePeer { _ in .silence }
        let a = try await TestPeer(1)
        let id = MemberID(2)
        var work = PeerWork()
        work.changes = [.add(id, peerURLs: ["http://127.0.0.1:\(silent.port)"])]
        a.transport.send(work)
        // The turn of the second line comes while the first probe waits. It only opens that line, so the next probe
        // follows the first one's timeout.
        #expect(await becomesTrue { silent.count("GET /raft/probing") >= 2 })
        let probes = silent.count("GET /raft/probing")
        let timeouts = a.log.lines(with: "prober detected unhealthy status").count
        #expect(probes <= timeouts + 1)

        // There is no stream, so one of the two comes through the pipeline.
        a.send(Message(type: .timeoutNow, to: id, from: a.id, term: Term(7)))
        #expect(await becomesTrue { silent.count("POST /raft") == 2 })
        await a.stop()
        try await silent.stop()
    }
}
