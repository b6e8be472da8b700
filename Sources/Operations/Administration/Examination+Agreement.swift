internal import FoundationEssentials
internal import MartletClient
package import MartletEtcdProto
internal import SwiftProtobuf

// This extension checks whether the endpoints are one cluster with the same data, which no single member's status can
// show.
extension Examination {
    /// One endpoint's answers about the state that all members share, for comparison with the other endpoints.
    package struct View: Sendable {
        package var endpoint: String
        package var version: String = ""
        package var list: Etcdserverpb_MemberListResponse?
        /// The revisions that two linearizable reads at this endpoint returned. The second read begins only after the
        /// first has ended at all endpoints.
        package var revisions: [Int64] = []
        /// The reason why the first linearizable read at this endpoint failed. It stays nil if the user only lacks
        /// permission, or if the member refuses such reads because it is a learner, as etcd's do.
        package var readFailure: String?
        /// The hash of the keys and values at a revision that all endpoints have.
        package var hash: Etcdserverpb_HashKVResponse?
        /// The users and roles, or nil if they could not be read or kept changing.
        package var access: AccessRules?

        var serves: Bool { !revisions.isEmpty }
        var member: UInt64? { list?.header.memberID }

        package init(endpoint: String) { self.endpoint = endpoint }
    }

    /// How often a comparison of the members is attempted if a compaction or a change of users disturbs it.
    private static let attempts: Int = 3

    static func views(of contacts: [Contact]) async -> [View] {
        var asked: [(client: EtcdClient, view: View)] = contacts.compactMap { contact in
            guard let client = contact.client, let status = contact.status else { return nil }
            var view: View = View(endpoint: contact.endpoint)
            view.version = status.version
            return (client, view)
        }
        for round in 0..<2 {
            asked = await each(asked) { client, view in
                var view: View = view
                if round == 0 {
                    view.list = try? await client.call(
                        "Cluster/MemberList", Etcdserverpb_MemberListRequest(), as: .local)
                }
                guard view.revisions.count == round else { return (client, view) }
                do { view.revisions.append(try await client.range((Data([0]), Data())).header.revision) } catch {
                    if round == 0, let error = error as? ClientError, error.isTransient,
                        error.answer != .notSupportedForLearner
                    {
                        view.readFailure = "\(error)"
                    }
                }
                return (client, view)
            }
        }
        let members: Set<UInt64?> = Set(asked.filter(\.view.serves).map(\.view.list?.header.memberID))
        guard members.count > 1 else { return asked.map(\.view) }
        let serving: [Int] = asked.indices.filter { asked[$0].view.serves }
        async let hashes: [Etcdserverpb_HashKVResponse?] = Self.hashes(at: serving.map { [asked] in asked[$0].client })
        let access: [AccessRules?] = await accessRules(at: serving.map { asked[$0].client })
        var views: [View] = asked.map(\.view)
        for (place, (hash, rules)) in zip(serving, zip(await hashes, access)) {
            views[place].hash = hash
            views[place].access = rules
        }
        return views
    }

    /// Asks each member for its `HashKV` at a common revision. This is expensive, because each member reads all its
    /// rows.
    private static func hashes(at clients: [EtcdClient]) async -> [Etcdserverpb_HashKVResponse?] {
        var hashes: [Etcdserverpb_HashKVResponse?] = []
        var formerRevision: Int64?
        for _ in 0..<attempts {
            let revisions: [Int64?] = await each(clients) { try? await $0.range((Data([0]), Data())).header.revision }
            let common: Int64 = revisions.compactMap(\.self).min() ?? 0
            // If the revision has not moved since the last attempt, ask for the newest revision (0) instead of naming
            // it. It may be the compaction revision, for which members answer with the hash that they saved during the
            // compaction, and older releases of etcd refuse.
            let asksForNewest: Bool = common == formerRevision
            formerRevision = common
            let request: Etcdserverpb_HashKVRequest = .with { $0.revision = asksForNewest ? 0 : common }
            let answers: [(hash: Etcdserverpb_HashKVResponse?, isCompacted: Bool)] = await each(clients) { client in
                do { return (try await client.call("Maintenance/HashKV", request, as: .local), false) } catch {
                    return (nil, (error as? ClientError)?.code == .compacted)
                }
            }
            // If a write has arrived since `common` was read, the members may have hashed different revisions, so try
            // again.
            if asksForNewest, answers.contains(where: { $0.hash.map { $0.header.revision != common } ?? false }) {
                continue
            }
            hashes = answers.map(\.hash)
            let compactions: Set<Int64> = Set(hashes.compactMap { $0?.compactRevision })
            if compactions.count <= 1, !answers.contains(where: \.isCompacted) { break }
        }
        return hashes
    }

    /// Reads each member's users and roles. They cannot be read at a revision, so a difference counts only if a second
    /// read gives the same result at every member.
    private static func accessRules(at clients: [EtcdClient]) async -> [AccessRules?] {
        var former: [AccessRules?] = []
        for _ in 0..<attempts {
            let rules: [AccessRules?] = await each(clients) { try? await AccessRules(at: $0) }
            if rules == former || rules.allSatisfy({ $0 != nil && $0 == rules[0] }) { return rules }
            former = rules
        }
        return clients.map { _ in nil }
    }

    var agreement: [Finding] { (separation ?? identityMismatch).map { [$0] } ?? divergence + accessDivergence }

    private var separation: Finding? {
        // Proxies are left out: a proxy lists itself as the member, without IDs.
        let lists: [(endpoint: String, list: Etcdserverpb_MemberListResponse)] = views.compactMap { view in
            view.list.flatMap { $0.header.clusterID == 0 ? nil : (view.endpoint, $0) }
        }
        for (place, a) in lists.enumerated() {
            guard let b = lists[..<place].first(where: { $0.list.isApart(from: a.list) }) else { continue }
            return Finding(
                severity: .error, check: "clusters", subject: "",
                text: "\(b.endpoint) and \(a.endpoint) belong to different clusters, which share no data",
                remedy: "If they are meant to be one, keep the one with the right data. Stop the other, and add it "
                    + "with `martletctl member add` and an empty data directory. Restore all members with the same "
                    + "--initial-cluster.")
        }
        return nil
    }

    private var divergence: [Finding] {
        func finding(_ text: String) -> [Finding] {
            let remedy: String =
                "`martletctl endpoint hashkv --cluster` shows which one differs; replace it with `member replace`. "
                + "Without a majority that agrees, restore all from one backup, with the same flags."
            return [Finding(severity: .error, check: "corruption", subject: "", text: text, remedy: remedy)]
        }
        for a in views {
            for b in views {
                guard let early = a.revisions.first, b.revisions.count == 2, b.revisions[1] < early else { continue }
                return finding(
                    "the data differ: \(a.endpoint) is at revision \(early), and \(b.endpoint) afterwards at "
                        + "\(b.revisions[1])")
            }
        }
        var compared: Set<UInt64?> = []
        for (place, a) in views.enumerated() {
            // Only hashes from the same release are compared, because releases differ in the rows that a compaction
            // keeps.
            for b in views[..<place] where a.version == b.version {
                guard let x = a.hash, let y = b.hash, x.compactRevision == y.compactRevision else { continue }
                if x.hash != y.hash { return finding("the data differ between \(b.endpoint) and \(a.endpoint)") }
                if a.member != b.member { compared.formUnion([a.member, b.member]) }
            }
        }
        let left: [View] = comparable.filter { !compared.contains($0.member) }
        guard !left.isEmpty else { return [] }
        // Some members' hashes were not compared. That should have been possible if such a member only denied this user
        // access to its keys, or if another member runs the same release.
        let wasPossible: Bool = left.contains { one in
            !one.serves || comparable.contains { $0.member != one.member && $0.version == one.version }
        }
        return [
            Finding(
                severity: wasPossible ? .warning : .note, check: "hashes", subject: "",
                text: "the members' data could not be compared at \(left.map(\.endpoint).joined(separator: ", "))",
                remedy: wasPossible
                    ? "That needs the user root, and for a large database a longer --command-timeout."
                    : "Different releases hash different rows. Run this again when all have one release.")
        ]
    }

    /// The answers of one endpoint for each member that should be compared, even if it denies this user access to its
    /// keys. The array is empty if there is only one such member.
    private var comparable: [View] {
        var seen: Set<UInt64?> = [nil, 0]
        // A learner of etcd has no ID here, because it refuses to list the members. Members whose linearizable read
        // failed are reported separately.
        let members: [View] = views.filter { $0.readFailure == nil && seen.insert($0.member).inserted }
        return members.count > 1 ? members : []
    }

    private var accessDivergence: [Finding] {
        let members: [View] = comparable
        for (place, a) in members.enumerated() {
            for b in members[..<place] {
                guard let x = a.access, let y = b.access,
                    let difference = x.difference(from: y, isSameRelease: a.version == b.version)
                else { continue }
                return [
                    Finding(
                        severity: .error, check: "users", subject: "",
                        text: "users and roles differ between \(b.endpoint) and \(a.endpoint): \(difference)",
                        remedy: "Compare `user list`, `user get` and `role get` at each endpoint, and replace the "
                            + "member that is wrong with `member replace`. Until then a revoked login may work there.")
                ]
            }
        }
        let left: [View] = members.filter { $0.access == nil }
        guard !left.isEmpty else { return [] }
        return [
            Finding(
                severity: .warning, check: "users", subject: "",
                text: "users and roles could not be compared at \(left.map(\.endpoint).joined(separator: ", "))",
                remedy: "That needs the user root, and a moment in which they do not change.")
        ]
    }
}

extension Etcdserverpb_MemberListResponse {
    /// Whether two member lists come from different clusters. A lagging member may not know a new member, but the new
    /// member then still knows the lagging one.
    fileprivate func isApart(from other: Self) -> Bool {
        if header.clusterID != other.header.clusterID { return true }
        func entry(_ id: UInt64, in list: Self) -> Etcdserverpb_Member? { list.members.first { $0.id == id } }
        let own = header.memberID
        let others = other.header.memberID
        guard own == others else { return entry(own, in: other) == nil && entry(others, in: self) == nil }
        // Members of separate clusters that were restored with the default flags have equal IDs, so their client URLs
        // are compared.
        return entry(own, in: self)?.clientUrls != entry(own, in: other)?.clientUrls
    }
}
