internal import Base
internal import MartletAdministration
internal import MartletCommandSupport

extension Session {
    /// Keeps tenants' certificates from the peer ports, unless that is needless or could cost the quorum. It reports on
    /// standard error what it has done, or why it could not.
    func restrictPeersToMembers() async throws {
        switch try await PeerPortCheck.run(at: try client, try settings) {
        case .notNeeded: break
        case .restricted:
            Terminal.note(
                "The peer ports now admit only certificates that are valid for a member's peer URL. A new or renewed "
                    + "peer certificate must name its member's host.")
        case .prevented(let obstacles):
            Terminal.note(
                SafeText.line(
                    "A tenant with a certificate of the members' CA may pass as a member, and reach all data. The peer "
                        + "ports were not restricted, because \(obstacles.joined(separator: "; ")). Correct that and "
                        + "repeat this command, or start all members with --peer-cert-allowed-cn."))
        }
    }
}
