/// The former name of ``MembershipConfig``.
@available(*, deprecated, renamed: "MembershipConfig")
public typealias Configuration = MembershipConfig

/// The former name of ``FoundingPeer``.
@available(*, deprecated, renamed: "FoundingPeer")
public typealias Peer = FoundingPeer

extension Config {
    /// The former name of ``ordersCampaigns``.
    @available(*, deprecated, renamed: "ordersCampaigns")
    public var campaignsInTurn: Bool {
        get { ordersCampaigns }
        set { ordersCampaigns = newValue }
    }
}
