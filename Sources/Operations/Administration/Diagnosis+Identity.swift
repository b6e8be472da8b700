internal import MartletEtcdProto

// This extension has the rule of `martletctl doctor` for members that share a cluster ID but not their data.
extension Examination {
    /// The finding that the members have different cluster identities, or nil if they are not known to.
    var identityMismatch: Finding? {
        var identities: [String: String] = [:]
        // A member that is cut off from the others may give no metrics, but its peers have seen its identity.
        for metrics in subjects.compactMap(\.metrics) {
            identities.merge(metrics.label("identity", by: "member", of: "martlet_cluster_foreign_members")) { $1 }
        }
        var names: [String: String] = [:]
        for subject in subjects {
            let id = subject.metrics?.label("server_id", of: "etcd_server_id") ?? String(subject.id, radix: 16)
            let revision = subject.status?.header.revision ?? subject.metrics?.currentRevision
            names[id] = subject.name + (revision.map { " (revision \($0))" } ?? "")
            guard let metrics = subject.metrics else { continue }
            // A member that was restored without a majority of the others has no identity, but refuses theirs.
            let standIn = metrics.all("martlet_cluster_foreign_members").isEmpty ? nil : "no identity yet"
            if let own = metrics.label("identity", of: "martlet_cluster_identity") ?? standIn { identities[id] = own }
        }
        let groups = Dictionary(grouping: identities.keys) { identities[$0] ?? "" }.sorted { $0.key < $1.key }
        guard groups.count > 1 else { return nil }
        let sides = groups.map { identity, members in
            "\(identity) at " + members.map { names[$0] ?? $0 }.sorted().joined(separator: ", ")
        }
        return Finding(
            severity: .error, check: "identity", subject: "",
            text: "members with one cluster ID hold the data of different clusters: " + sides.joined(separator: "; "),
            remedy: "Some members were bootstrapped or restored again without the others. An identity begins with the "
                + "time of its creation, so the earlier one has the original data. If the members whose data you want "
                + "have a quorum, replace the others with `member replace`. Otherwise stop all members, and run "
                + "`martletutl recover` on one that has those data.")
    }
}

extension MetricSamples {
    fileprivate var currentRevision: Int64? { self["etcd_debugging_mvcc_current_revision"].map { Int64($0) } }
}
