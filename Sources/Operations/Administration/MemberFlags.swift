package import MartletClient

/// Reads the values of those server flags that members report only in their `/metrics`. A member that does not answer
/// quickly is left out.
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

    /// Fetches the metrics at `urls`, and also at the endpoints in `given`, because the URLs that members advertise may
    /// not be reachable from here.
    package init(at urls: [String], _ given: EtcdClient.Configuration) async {
        var settings: EtcdClient.Configuration = given
        settings.timeout = min(given.timeout, Self.timeout)
        let pages: [MetricSamples?] = await Examination.each(Array(Set(given.endpoints + urls))) { [settings] url in
            let page: MemberHTTP.Response? = try? await MemberHTTP(url, settings).get("/metrics")
            return page.map { MetricSamples(String(decoding: $0.body, as: UTF8.self)) }
        }
        self.init(pages.compactMap(\.self))
    }

    /// Returns the lowest `--max-learners` of these members. Each member checks a new learner against its own flag, so
    /// a member that refused the learner would end up with a different membership than the rest.
    /// - Parameter given: the limit that the user has stated, which is used for members that do not report theirs.
    /// - Returns: nil if `given` is nil and a member does not report its limit, as with etcd and with Martlet before
    ///   0.5.0.
    package func learnerLimit(of members: [UInt64], given: Int?) -> Int? {
        let told: [Int] = members.compactMap { pages[$0]?["martlet_server_max_learners"].map(Int.init) }
        return told.count == members.count || given != nil ? (told + [given ?? .max]).min() : nil
    }

    /// Returns the voter to which `leader` will transfer its leadership because of a higher priority, if there is one.
    package func preferred(to leader: UInt64, among voters: [UInt64]) -> UInt64? {
        guard let own = pages[leader]?.leaderPriority else { return nil }
        let known: [(id: UInt64, priority: Int)] = voters.compactMap { id in
            pages[id].map { (id, $0.leaderPriority ?? 0) }
        }
        return known.filter { $0.priority > own }.max { $0.priority < $1.priority }?.id
    }
}

extension MetricSamples {
    /// The member's `--leader-priority`, or nil if its binary lacks that flag. Such a member counts as priority 0, and
    /// never transfers its leadership for a priority.
    var leaderPriority: Int? { self["martlet_server_leader_priority"].map(Int.init) }
}
