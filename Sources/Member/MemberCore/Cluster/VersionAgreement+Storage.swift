internal import Base
internal import MartletApply
internal import MartletBackend
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletMembership
internal import Platform

// The backend's schema follows the cluster version, up and down.
extension VersionAgreement {
    /// How often the storage version is compared with the cluster version.
    private static let storageCheckInterval: Duration = .seconds(4)
    /// The first schema that records its own version.
    private static let firstNamedSchema = SemanticVersion(major: 3, minor: 6)
    /// The oldest cluster version for which the storage version is updated.
    private static let oldestSchema = SemanticVersion(major: 3, minor: 5)

    /// Writes the cluster version into the backend as its storage version, if the two differ. From 3.5 to 3.7 the
    /// schemas differ only in that field, which 3.5 lacks.
    ///
    /// In a downgrade a snapshot must come first: the older binary replays the log from the last snapshot, and exits if
    /// the cluster version there was ever above its own. Until the snapshot exists, the field keeps it from starting.
    /// - Parameter snapshotIndex: The index of the last durable snapshot.
    mutating func updateStorageVersion(snapshotIndex: LogIndex, _ context: MemberContext) {
        assert(snapshotIndex <= context.node.applied, "the snapshot at \(snapshotIndex) holds entries to be applied")
        assert(
            loweringSince.map { $0 <= context.appliedIndex } ?? true,
            "an entry that is not applied has lowered the cluster version")
        if context.applier.v2.hasNewKeys,
            let refusal = context.configuration.refusalOfV2Keys(at: context.applier.cluster.version)
        {
            return context.fail(refusal)
        }
        guard context.now >= nextStorageCheck else { return }
        nextStorageCheck = context.now + Self.storageCheckInterval
        noteV2Entries(context)
        let backend = context.applier.backend
        guard let version = context.applier.cluster.version?.majorMinor, version >= Self.oldestSchema,
            backend.consistentTerm > .zero
        else { return }
        let wanted = version < Self.firstNamedSchema ? nil : Array("\(version)".utf8)
        let stored: [UInt8]?
        do throws(BackendError) { stored = try backend.get(MetaKey.storageVersion, in: .meta) } catch {
            _ = context.clientError(.backend(error))
            return
        }
        // After a restart in the middle of a downgrade, only the stored version shows that the version was lowered.
        if loweringSince == nil, Self.isAbove(version, stored) { loweringSince = context.node.applied }
        if snapshotIndex < loweringSince ?? .zero { return }
        loweringSince = nil
        guard stored != wanted else { return }
        if let wanted {
            backend.put(MetaKey.storageVersion, wanted, in: .meta)
        } else {
            backend.delete(MetaKey.storageVersion, in: .meta)
        }
        context.log(.info, "updated storage version", ["new-storage-version": "\(version)"])
        if let target = context.applier.cluster.downgrade.target, target == version {
            context.log(
                .info, "The server is ready to downgrade",
                ["target-version": "\(target)", "server-version": "\(ServerVersion.etcd)"])
        }
    }

    /// Records that an entry has lowered the cluster version. The former version is written as the storage version in
    /// the same commit, even if it was never written before, because nothing else shows the downgrade after a restart.
    mutating func lowered(from former: SemanticVersion, at index: LogIndex, _ context: MemberContext) {
        assert(context.applier.cluster.version.map { $0 < former } ?? false, "entry \(index) lowered no version")
        loweringSince = index
        nextStorageCheck = context.now
        guard former.majorMinor >= Self.firstNamedSchema else { return }
        context.applier.backend.put(MetaKey.storageVersion, Array("\(former.majorMinor)".utf8), in: .meta)
    }

    /// Schedules a check of the storage version, which a downgrade may lower now that a snapshot has been saved.
    mutating func snapshotSaved(_ context: MemberContext) {
        if loweringSince != nil { nextStorageCheck = context.now }
    }

    private static func isAbove(_ version: SemanticVersion, _ stored: [UInt8]?) -> Bool {
        guard let stored, let former = try? SemanticVersion(parsing: String(decoding: stored, as: UTF8.self)) else {
            return false
        }
        return former.majorMinor > version
    }

    /// Notes which v2 entry a snapshot has to cover. etcd 3.7 replays the log from the last snapshot, and panics at an
    /// entry of the v2 API. A snapshot drops v2 keys, though, so none is taken early while the cluster has such keys
    /// and can still go back to them.
    private mutating func noteV2Entries(_ context: MemberContext) {
        let isKept: Bool = context.configuration.refusalOfV2Keys(at: context.applier.cluster.version) != nil
        v2Entry = context.applier.v2.hasKeys && isKept ? .zero : context.applier.v2.lastEntry
        guard context.applier.v2.hasKeys, !exchange(&hasWarnedOfV2Keys, with: true) else { return }
        context.log(
            .warn, "the cluster has keys of the v2 API, which this member's next snapshot drops",
            ["remedy": "to keep them, go back to etcd now, and copy them to v3"])
    }

    /// Returns whether the log after the last snapshot has an entry that would stop an etcd that takes over this data.
    func needsSnapshot(after snapshotIndex: LogIndex) -> Bool { snapshotIndex < max(loweringSince ?? .zero, v2Entry) }
}
