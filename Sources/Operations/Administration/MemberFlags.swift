package import MartletClient

/// The flags of the members that only their `/metrics` show. A member that does not answer soon is left out.
package struct MemberFlags: Sendable {
    private static let timeout: Duration = .seconds(2)

    private var pages: [UInt64: MetricSamples] = [:]

    package init(_ pages: [MetricSamples]) {
        for page in pages {
            guard let id = page.label("server_id", of: "etcd_server_id").flatMap({ UInt64($0, radix: 16) }) else {
                continue
            }
            self.pages[id] = page
        }
    }

    /// Asks at the given endpoints, too: the URLs that members advertise may not be reachable from here.
    package init(at urls: [String], _ given: EtcdClient.Configuration) async {
        var settings: EtcdClient.Configuration = given
        settings.timeout = min(given.timeout, Self.timeout)
        let pages: [MetricSamples?] = await Examination.each(Array(Set(given.endpoints + urls))) { [settings] url in
            let page: MemberHTTP.Response? = try? await MemberHTTP(url, settings).get("/metrics")
            return page.map { MetricSamples(String(decoding: $0.body, as: UTF8.self)) }
        }
        self.init(pages.compactMap(\.self))
    }

    /// The lowest `--max-learners` of these members. Each applies an addition by its own flag, so one that refuses it
    /// would go on with other members than the rest.
    /// - Parameter given: the user's word for all members, which counts for those that do not tell.
    /// - Returns: nil if one does not tell it, as etcd and Martlet before 0.5.0 do not, and none is given.
    package func learnerLimit(of members: [UInt64], given: Int?) -> Int? {
        let told: [Int] = members.compactMap { pages[$0]?["martlet_server_max_learners"].map(Int.init) }
        return told.count == members.count || given != nil ? (told + [given ?? .max]).min() : nil
    }

    /// The voter to which a leader will hand over for its priority, if any.
    package func preferred(to leader: UInt64, among voters: [UInt64]) -> UInt64? {
        guard let own = pages[leader]?.leaderPriority else { return nil }
        let known: [(id: UInt64, priority: Int)] = voters.compactMap { id in
            pages[id].map { (id, $0.leaderPriority ?? 0) }
        }
        return known.filter { $0.priority > own }.max { $0.priority < $1.priority }?.id
    }
}

extension MetricSamples {
    /// Nil for a program without `--leader-priority`. It counts as 0, and never hands over.
    var leaderPriority: Int? { self["martlet_server_leader_priority"].map(Int.init) }
}
