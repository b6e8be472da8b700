internal import Base
internal import MartletEtcdProto
internal import MartletMVCC
public import MartletMembership
public import RaftCore

/// Computes the membership from a snapshot and the log, without the rest of the state, for data directories whose
/// backend file has an unreliable membership (docs/internals/storage.md).
public struct MembershipReplay {
    public private(set) var cluster: RaftCluster
    /// The number of v2 API requests among the entries replayed so far.
    public private(set) var legacyRequests = 0

    private let learnerLimit: Int

    /// - Parameter learnerLimit: the maximum number of learners at the time when the entries were first applied.
    public init(from cluster: RaftCluster, learnerLimit: Int = RaftCluster.defaultLearnerLimit) {
        self.cluster = cluster
        self.learnerLimit = learnerLimit
    }

    /// Applies an entry. Changes that were refused or are malformed have no effect.
    public mutating func apply(_ entry: Entry) {
        switch entry.type {
        case .normal: if !entry.data.isEmpty { applyUpdate(attributeUpdate(in: entry)) }
        case .confChange:
            guard let change = try? ConfChange(decoding: entry.data), let wanted = try? MembershipChange(change),
                (try? cluster.validate(wanted, learnerLimit: learnerLimit)) != nil
            else { return }
            cluster.apply(wanted)
        case .confChangeV2: break
        }
    }

    private mutating func attributeUpdate(in entry: Entry) -> ClusterAttributeUpdate? {
        guard let request = try? InternalRequest(entry.data) else {
            legacyRequests += 1
            return (try? V2Request(entry.data, at: entry.data.indices)).flatMap(ClusterAttributeUpdate.init)
        }
        switch request.body {
        case .legacy(let range):
            legacyRequests += 1
            return (try? V2Request(entry.data, at: range)).flatMap(ClusterAttributeUpdate.init)
        case .request(.clusterVersionSet, let range): return try? ClusterAttributeUpdate(version: entry.data, at: range)
        case .request(.clusterMemberAttributesSet, let range):
            return try? ClusterAttributeUpdate(attributes: entry.data, at: range)
        case .request, .unknown, .none: return nil
        }
    }

    private mutating func applyUpdate(_ update: ClusterAttributeUpdate?) {
        switch update {
        case .attributes(let member, let name, let urls):
            _ = try? cluster.updateAttributes(of: member, name: name, clientURLs: urls)
        case .version(let text):
            if let version = try? SemanticVersion(parsing: text) { cluster.setVersion(version) }
        case nil: break
        }
    }
}
