internal import Base
internal import Logging
internal import MartletIntegrity
internal import MartletMemberCore
internal import MartletMemberRuntime
internal import MartletMembership
internal import MartletPeerTransport

/// Compares a member's data with the other members' before it serves clients: etcd's initial corruption check, with the
/// same log messages.
struct InitialCheck {
    private let settings: MemberConfiguration
    private let logger: Logger
    private let directory: (_ timeout: Duration) -> ClusterDirectory

    init(_ settings: MemberConfiguration, _ logger: Logger, directory: @escaping (Duration) -> ClusterDirectory) {
        self.settings = settings
        self.directory = directory
        self.logger = logger
    }

    /// Compares the hash of this member's data with the hashes of its peers.
    /// - Throws: if the data differ. With `--resync-corrupt-member`, a member that a majority proves wrong starts
    ///   instead, but serves no clients.
    func run(_ member: BootstrappedMember, as identity: PeerIdentity) async throws {
        let id = member.memberID
        logger.info("starting initial corruption check", metadata: ["local-member-id": "\(id)"])
        let start: ContinuousClock.Instant = .now
        let own = try member.hash()
        // Hash requests get a long timeout, because a peer hashes as much data as this member did while it also serves
        // clients. Each peer is first probed with a short timeout, so that a hung peer does not delay the start that
        // long.
        let probing: ClusterDirectory = directory(settings.requestTimeout)
        let hashing: ClusterDirectory = directory(settings.requestTimeout + (.now - start) * 10)
        let hashes: [PeerHash] = await withTaskGroup(of: [PeerHash].self) { group in
            for peer in member.otherMembers {
                group.addTask {
                    guard await probing.reaches(peer) else {
                        return [PeerHash(member: peer.id, answer: .none("it does not respond"))]
                    }
                    return await hashing.hashes(of: [peer], atRevision: own.newestRevision, as: identity)
                }
            }
            return await group.reduce([], +).sorted { $0.member < $1.member }
        }
        for hash in hashes { log(hash, comparedWith: own, of: id) }
        let different = member.differing(hashes, from: own)
        guard !different.isEmpty else {
            logger.info("initial corruption checking passed; no corruption", metadata: ["local-member-id": "\(id)"])
            return
        }
        if settings.resyncsCorruptMember, let reason = member.quarantine(own, by: hashes) {
            return logger.error(
                "the data differ from those of the other members; starting in quarantine",
                metadata: ["local-member-id": "\(id)", "reason": "\(reason)"])
        }
        let list = different.map(\.description).joined(separator: ", ")
        throw ValueError(
            "\(id) found data inconsistency with peers: its rows up to revision \(own.newestRevision) differ from those "
                + "of \(list); if those are right, remove this member and add a new one in its place")
    }

    private func log(_ peer: PeerHash, comparedWith own: MemberHash, of id: MemberID) {
        var metadata: Logger.Metadata = [
            "local-member-id": "\(id)", "local-member-revision": "\(own.newestRevision)",
            "local-member-compact-revision": "\(own.compactRevision)", "local-member-hash": "\(own.hash)",
            "remote-peer-id": "\(peer.member)",
        ]
        switch peer.answer {
        case .hash(let hash):
            guard hash.hash != own.hash else { return }
            metadata["remote-peer-revision"] = "\(hash.newestRevision)"
            metadata["remote-peer-compact-revision"] = "\(hash.compactRevision)"
            metadata["remote-peer-hash"] = "\(hash.hash)"
            logger.warning(
                hash.compactRevision == own.compactRevision
                    ? "found different hash values from remote peer"
                    : "found different compact revision values from remote peer", metadata: metadata)
        case .futureRevision: logger.warning("cannot fetch hash from slow remote peer", metadata: metadata)
        case .compacted:
            logger.warning("cannot fetch hash from remote peer; local member is behind", metadata: metadata)
        case .otherCluster: logger.warning("cluster ID mismatch", metadata: metadata)
        case .none(let reason):
            metadata["error"] = "\(reason)"
            logger.warning("failed hash kv request", metadata: metadata)
        }
    }
}
