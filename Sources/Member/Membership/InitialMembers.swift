package import Base

/// One `name=URL` pair of `--initial-cluster`.
public struct InitialMember: Sendable, Equatable {
    public var name: String
    public var peerURL: String

    public init(name: String, peerURL: String) {
        self.name = name
        self.peerURL = peerURL
    }
}

/// `--initial-cluster` as one of its members sees it. It gives the members' IDs, and checks the list before that member
/// bootstraps or joins a cluster, with etcd's error texts.
package struct InitialMembers {
    private let pairs: [InitialMember]
    private let token: String
    private let name: String
    private let peerURLs: [String]
    /// Maps URLs to the same URLs with an IP address in place of the host name.
    package var resolvedURLs: [String: String] = [:]

    /// - Parameters:
    ///   - name: the name of this member.
    ///   - peerURLs: the URLs that this member advertises.
    package init(_ pairs: [InitialMember], token: String, name: String, peerURLs: [String]) {
        self.pairs = pairs
        self.token = token
        self.name = name
        self.peerURLs = peerURLs
    }

    /// Performs the checks of `--initial-cluster` that need no other member.
    package func validate(joins: Bool) throws(ValueError) {
        _ = try localID()
        if !joins { try validateAdvertisedURLs() }
        var seen: Set<String> = []
        for pair in pairs where !seen.insert(pair.peerURL).inserted {
            throw ValueError("initial cluster \(described(pairs)) has duplicate url")
        }
    }

    /// Whether the advertised peer URLs equal, as text, this member's URLs in the initial cluster. If not, they may
    /// still resolve to the same addresses.
    package var advertisesAsListed: Bool {
        localURLs.sorted() == peerURLs.sorted()
    }

    /// This member's peer URLs in the initial cluster.
    package var localURLs: [String] { pairs.filter { $0.name == name }.map(\.peerURL) }

    private func validateAdvertisedURLs() throws(ValueError) {
        let listed = localURLs
        guard !isSame(listed, peerURLs) else { return }
        let advertised = peerURLs.sorted().joined(separator: ",")
        let notAdvertised = listed.filter { !peerURLs.contains($0) }
        if !notAdvertised.isEmpty {
            let missing = notAdvertised.map { "\(name)=\($0)" }.joined(separator: ",")
            throw ValueError(
                "--initial-cluster has \(missing) but missing from --initial-advertise-peer-urls=\(advertised)")
        }
        let own = described(listed.map { InitialMember(name: name, peerURL: $0) })
        let notListed = peerURLs.filter { !listed.contains($0) }
        if !notListed.isEmpty {
            throw ValueError(
                "--initial-advertise-peer-urls has \(notListed.joined(separator: ",")) but missing from "
                    + "--initial-cluster=\(own)")
        }
        throw ValueError("failed to resolve \(advertised) to match --initial-cluster=\(own)")
    }

    /// Whether two lists of URLs have the same addresses, according to `resolvedURLs`.
    package func isSame(_ some: [String], _ others: [String]) -> Bool {
        if some.sorted() == others.sorted() { return true }
        return some.map(resolved).sorted() == others.map(resolved).sorted()
    }

    private func resolved(_ url: String) -> String {
        // Normalise the URL first, because members may spell the same URL differently.
        let url = (try? ServerURL(url))?.description ?? url
        return resolvedURLs[url] ?? url
    }

    private func described(_ members: [InitialMember]) -> String {
        members.map { "\($0.name)=\($0.peerURL)" }.joined(separator: ",")
    }

    /// The ID that this member has in the cluster that `pairs` and the token describe.
    /// - Throws: if it is not in the list.
    package func localID() throws(ValueError) -> MemberID {
        guard !localURLs.isEmpty else {
            throw ValueError("couldn't find local name \"\(name)\" in the initial cluster configuration")
        }
        return MemberID(peerURLs: localURLs, token: token)
    }

    /// The members in `pairs`: pairs with the same name are one member.
    package var members: [ClusterMember] {
        var urls: [(name: String, urls: [String])] = []
        for pair in pairs {
            if let i = urls.firstIndex(where: { $0.name == pair.name }) {
                urls[i].urls.append(pair.peerURL)
            } else {
                urls.append((pair.name, [pair.peerURL]))
            }
        }
        // The URLs are sorted as etcd sorts them, because the bootstrap entries that members create independently must
        // be equal.
        return urls.map { name, urls in
            ClusterMember(
                id: MemberID(peerURLs: urls, token: token),
                peerURLs: urls.sorted { $0.utf8.lexicographicallyPrecedes($1.utf8) }, name: name)
        }
    }
}
