import RaftCore
import Testing

/// A program that was written against an earlier release. The call through a protocol avoids the warnings.
private protocol Program { func run() }

private struct FormerProgram: Program {
    @available(*, deprecated) func run() {
        var config = Config(id: MemberID(1))
        config.campaignsInTurn = true
        #expect(config.ordersCampaigns)
        config.ordersCampaigns = false
        #expect(!config.campaignsInTurn)
        #expect(Peer.self == FoundingPeer.self && RaftCore.Configuration.self == MembershipConfig.self)
    }
}

@Suite struct FormerNameTests {
    @Test func releasedNamesKeepWorking() { (FormerProgram() as any Program).run() }
}
