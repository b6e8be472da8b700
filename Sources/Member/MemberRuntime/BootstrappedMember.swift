public import Base
internal import MartletApply
internal import MartletBackend
public import MartletIntegrity
internal import MartletMVCC
public import MartletMemberCore
public import MartletMembership

/// A member whose data directory is open and locked, before it communicates with the cluster.
public struct BootstrappedMember {
    let restored: RestoredMember
    let files: OpenFiles

    public var memberID: MemberID { restored.localID }
    public var clusterID: ClusterID { restored.clusterID }
    /// The other members according to this member's own data. The list is empty for a new member.
    public var otherMembers: [ClusterMember] {
        restored.applier.cluster.members.filter { $0.id != restored.localID }
    }

    /// The hash of the store's contents, up to its newest revision. O(rows).
    public func hash() throws(MemberError) -> MemberHash {
        let store = restored.applier.store
        do throws(StoreError) {
            let hash = try store.hashKV(store.currentRevision)
            return MemberHash(hash: hash.hash, compactRevision: hash.compactRevision, newestRevision: hash.revision)
        } catch {
            throw MemberError(.corruption, "the data cannot be read: \(error)")
        }
    }

    /// The peers whose data differ from this member's, according to their responses for its newest revision.
    public func differing(_ answers: [PeerHash], from own: MemberHash) -> [MemberID] {
        CorruptionCheck.initial(own, answers)
    }

    /// Starts the member in quarantine if a quorum of all members proves its data wrong.
    /// - Returns: the reason; nil if nothing is proven.
    public func quarantine(_ own: MemberHash, by answers: [PeerHash]) -> String? {
        let hash = KeyValueHash(hash: own.hash, compactRevision: own.compactRevision, revision: own.newestRevision)
        let standing = CorruptionCheck.LocalHash(memberID, hash, applied: restored.applier.backend.consistentIndex)
        guard
            case .divergent(let reason, _) = CorruptionCheck.own(standing, answers, members: otherMembers.count + 1)
        else { return nil }
        Quarantine(reason: reason, evidence: .rows).store(in: restored.applier.backend)
        return reason
    }
}
