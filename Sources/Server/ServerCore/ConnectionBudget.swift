package import Base
internal import MartletPeerTransport

/// The limits for accepted connections, which reserve file descriptors for the log, snapshots and peers.
package struct ConnectionBudget: Equatable, Sendable {
    /// The number of file descriptors reserved in addition to those open at the start. etcd reserves the same number.
    package static let reservedFiles = 150
    /// The minimum number of connections with which a member can work.
    static let fewestConnections = 16
    /// One in this many connections is reserved for peers. Peers get at least ``fewestForPeers`` connections, if twice
    /// that number is available.
    private static let peerShare = 8
    private static let fewestForPeers = 32

    /// The most connections for all client and metrics URLs together.
    package var clients: Int
    /// The most connections for all peer URLs together. Clients cannot use this share, so peers can always connect.
    package var peers: Int

    /// - Parameters:
    ///   - fileLimit: the process's limit on open files.
    ///   - openFiles: file descriptors that are permanently open.
    /// - Throws: when the limit is too low.
    package init(fileLimit: Int, openFiles: Int) throws(ValueError) {
        let reserved = Self.reservedFiles + openFiles
        let available = fileLimit - reserved
        guard available >= Self.fewestConnections else {
            throw ValueError(
                "file descriptor limit of etcd process is too low; please set higher "
                    + "(limit: \(fileLimit), needed: \(reserved + Self.fewestConnections))")
        }
        let share = max(available / Self.peerShare, min(Self.fewestForPeers, available / 2))
        peers = min(share, PeerLimits.connections)
        clients = available - peers
    }

    /// Creates the budget of an embedded member, which shares the process's descriptors with its host program and
    /// perhaps with other members.
    package init(sharing fileLimit: Int, clients: Int?) {
        self.clients = clients ?? max(fileLimit / 8, Self.fewestConnections)
        peers = min(max(fileLimit / 32, Self.fewestForPeers), PeerLimits.connections)
    }
}
