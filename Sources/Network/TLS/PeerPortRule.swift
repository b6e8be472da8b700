internal import Synchronization

/// Decides whether a member's peer port admits only certificates that are valid for a member's peer URL.
///
/// The rule holds if the member's TLS settings need it, and the cluster has asked for it. The peer transport sets
/// `isRequested`, and enforces the rule. See docs/internals/network.md. Usable from any thread.
package final class PeerPortRule: Sendable {
    private let peers: ServerTLS?
    private let clients: ServerTLS?
    private let hasAllowList: Bool
    private let requested: Atomic<Bool> = Atomic(false)
    private let refusesStream: Atomic<Bool> = Atomic(false)

    /// - Parameters:
    ///   - peers: the TLS of the peer port, or nil if it has none.
    ///   - settings: the settings of `peers`.
    ///   - clients: the TLS of the client port, or nil if it has none.
    package init(peers: ServerTLS?, _ settings: TLSSettings, clients: ServerTLS?) {
        self.peers = peers
        self.clients = clients
        hasAllowList = !settings.allowedCommonNames.isEmpty || !settings.allowedHostNames.isEmpty
    }

    /// Whether a client's certificate could pass the peer port's TLS as a member's. The CA files are compared at each
    /// call, because they may have been replaced.
    package var isNeeded: Bool {
        guard !hasAllowList, let ofPeers = peers?.verifier?.latest() else { return false }
        // If the client port verifies no certificates, nothing tells who else has one from the members' authority.
        guard let ofClients = clients?.verifier?.latest() else { return true }
        return !ofPeers.isSeparate(from: ofClients)
    }

    /// Whether the cluster has recorded that its members' certificates pass the rule.
    package var isRequested: Bool {
        get { requested.load(ordering: .relaxed) }
        set { requested.store(newValue, ordering: .relaxed) }
    }

    /// Whether a member's raft stream has arrived with a certificate that the rule would refuse, and is still open.
    /// That certificate need not be the member's own, if a proxy between the members ends their TLS.
    package var wouldRefuseStream: Bool {
        get { refusesStream.load(ordering: .relaxed) }
        set { refusesStream.store(newValue, ordering: .relaxed) }
    }

    package var isEnforced: Bool { isRequested && isNeeded }

    /// Whether the peer port lacks the rule although it needs it.
    package var admitsClients: Bool { !isRequested && isNeeded }
}
