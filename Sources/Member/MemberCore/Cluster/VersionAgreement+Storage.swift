internal import Base
internal import MartletApply
internal import MartletBackend
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletMembership
internal import Platform

// These methods keep the backend's storage version equal to the cluster version, in upgrades and in downgrades.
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
    /// the cluster version there was ever above its own. Until that snapshot exists, the higher storage version keeps
    /// the older binary from starting.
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
        // After a restart during a downgrade, the only sign of it is a storage version above the cluster version.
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

    /// Records that an entry has lowered the cluster version. The same backend commit stores `former` as the storage
    /// version, even if none was stored before. Nothing else would show the downgrade after a restart.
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

    /// Notes the last log entry of the v2 API, so that a snapshot is taken after it. etcd 3.7 replays the log from the
    /// last snapshot, and panics at such an entry. But a snapshot drops v2 keys, so none is forced while the cluster
    /// has v2 keys and could still return to an etcd that serves them.
    private mutating func noteV2Entries(_ context: MemberContext) {
        let isKept: Bool = context.configuration.refusalOfV2Keys(at: context.applier.cluster.version) != nil
        v2Entry = context.applier.v2.hasKeys && isKept ? .zero : context.applier.v2.lastEntry
        guard context.applier.v2.hasKeys, !exchange(&hasWarnedOfV2Keys, with: true) else { return }
        context.log(
            .warn, "the cluster has keys of the v2 API, which this member's next snapshot drops",
            ["remedy": "to keep them, go back to etcd now, and copy them to v3"])
    }

    /// Returns whether a new snapshot is needed so that etcd could start on this data directory. That is so if an entry
    /// after `snapshotIndex` would make etcd exit.
    func needsSnapshot(after snapshotIndex: LogIndex) -> Bool { snapshotIndex < max(loweringSince ?? .zero, v2Entry) }
}
