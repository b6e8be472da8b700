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
    /// The oldest schema that needs a change.
    private static let oldestSchema = SemanticVersion(major: 3, minor: 5)

    /// Writes the cluster version into the backend, if it is another. From 3.5 to 3.7 only the field itself changes,
    /// and 3.5 has none.
    ///
    /// On the way down a snapshot comes first: the older program replays the log from the last snapshot on, and ends
    /// when it finds that the cluster version was once above its own. Until then the field keeps it from starting.
    /// - Parameter snapshotIndex: of the last durable snapshot.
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
        // After a start in the middle of a downgrade only the field shows it.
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

    /// An entry has lowered the cluster version. From the commit with its effect on, the field holds the former
    /// version, whether it was written before or not: after a start in the middle nothing else shows it.
    mutating func lowered(from former: SemanticVersion, at index: LogIndex, _ context: MemberContext) {
        assert(context.applier.cluster.version.map { $0 < former } ?? false, "entry \(index) lowered no version")
        loweringSince = index
        nextStorageCheck = context.now
        guard former.majorMinor >= Self.firstNamedSchema else { return }
        context.applier.backend.put(MetaKey.storageVersion, Array("\(former.majorMinor)".utf8), in: .meta)
    }

    /// An own snapshot has been saved: the storage version may follow now.
    mutating func snapshotSaved(_ context: MemberContext) {
        if loweringSince != nil { nextStorageCheck = context.now }
    }

    private static func isAbove(_ version: SemanticVersion, _ stored: [UInt8]?) -> Bool {
        guard let stored, let former = try? SemanticVersion(parsing: String(decoding: stored, as: UTF8.self)) else {
            return false
        }
        return former.majorMinor > version
    }

    /// etcd 3.7 replays the log from the last snapshot on, and panics at an entry of the v2 API. A snapshot drops v2
    /// keys, though, so none is taken early while there are some and the cluster can still go back to them.
    private mutating func noteV2Entries(_ context: MemberContext) {
        let isKept: Bool = context.configuration.refusalOfV2Keys(at: context.applier.cluster.version) != nil
        v2Entry = context.applier.v2.hasKeys && isKept ? .zero : context.applier.v2.lastEntry
        guard context.applier.v2.hasKeys, !exchange(&hasWarnedOfV2Keys, with: true) else { return }
        context.log(
            .warn, "the cluster has keys of the v2 API, which this member's next snapshot drops",
            ["remedy": "to keep them, go back to etcd now, and copy them to v3"])
    }

    /// Whether the log behind the last snapshot has an entry that would stop an etcd which may take over.
    func needsSnapshot(after snapshotIndex: LogIndex) -> Bool { snapshotIndex < max(loweringSince ?? .zero, v2Entry) }
}
