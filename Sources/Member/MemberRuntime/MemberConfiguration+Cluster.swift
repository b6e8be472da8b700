public import Base
public import MartletMemberCore
package import MartletMembership
internal import MartletWAL
public import Platform

// Checks `--initial-cluster` before a member bootstraps or joins a cluster, with etcd's error texts.
extension MemberConfiguration {
    /// Performs the checks of `--initial-cluster` that need no other member.
    /// - Throws: `.configuration`.
    public func validateInitialCluster(joins: Bool) throws(MemberError) {
        _ = try localURLs()
        if !joins { try validateAdvertisedURLs() }
        var seen: Set<String> = []
        for pair in initialCluster where !seen.insert(pair.peerURL).inserted {
            throw MemberError(.configuration, "initial cluster \(described(initialCluster)) has duplicate url")
        }
    }

    /// Whether the advertised peer URLs equal, as text, this member's URLs in the initial cluster. If not, they may
    /// still resolve to the same addresses.
    public var advertisesAsListed: Bool {
        initialCluster.filter { $0.name == name }.map(\.peerURL).sorted() == peerURLs.sorted()
    }

    /// This member's peer URLs in the initial cluster.
    func localURLs() throws(MemberError) -> [String] {
        let urls = initialCluster.filter { $0.name == name }.map(\.peerURL)
        guard !urls.isEmpty else {
            throw MemberError(
                .configuration, "couldn't find local name \"\(name)\" in the initial cluster configuration")
        }
        return urls
    }

    private func validateAdvertisedURLs() throws(MemberError) {
        let listed = try localURLs()
        guard !isSame(listed, peerURLs) else { return }
        let advertised = peerURLs.sorted().joined(separator: ",")
        let notAdvertised = listed.filter { !peerURLs.contains($0) }
        if !notAdvertised.isEmpty {
            let missing = notAdvertised.map { "\(name)=\($0)" }.joined(separator: ",")
            throw MemberError(
                .configuration,
                "--initial-cluster has \(missing) but missing from --initial-advertise-peer-urls=\(advertised)")
        }
        let own = described(listed.map { InitialMember(name: name, peerURL: $0) })
        let notListed = peerURLs.filter { !listed.contains($0) }
        if !notListed.isEmpty {
            throw MemberError(
                .configuration,
                "--initial-advertise-peer-urls has \(notListed.joined(separator: ",")) but missing from "
                    + "--initial-cluster=\(own)")
        }
        throw MemberError(.configuration, "failed to resolve \(advertised) to match --initial-cluster=\(own)")
    }

    /// Whether two lists of URLs have the same addresses, according to `resolvedURLs`.
    func isSame(_ some: [String], _ others: [String]) -> Bool {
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

    /// The ID that this member has in the cluster that `initialCluster` and the token describe.
    /// - Throws: `.configuration` when it is not in the list.
    public func initialMemberID() throws(MemberError) -> MemberID {
        MemberID(peerURLs: try localURLs(), token: initialClusterToken)
    }

    /// The members in `initialCluster`: pairs with the same name are one member.
    package func initialMembers() -> [ClusterMember] {
        var urls: [(name: String, urls: [String])] = []
        for pair in initialCluster {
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
                id: MemberID(peerURLs: urls, token: initialClusterToken),
                peerURLs: urls.sorted { $0.utf8.lexicographicallyPrecedes($1.utf8) }, name: name)
        }
    }
}

extension MemberConfiguration {
    /// The name that marks the directory of an unfinished restore. It is either a subdirectory of the data directory,
    /// or a suffix of the data directory's name.
    package static let unfinishedRestore: String = ".restoring"

    /// Returns whether the member has a WAL from an earlier start. If so, the settings for bootstrapping and joining
    /// are ignored.
    public func hasLog(on disk: any Disk) throws(MemberError) -> Bool {
        do { return try WriteAheadLog.exists(on: disk, directory: effectiveWALDirectory) } catch {
            throw MemberError(.dataDirectory, "cannot look for a log: \(error)")
        }
    }
}
