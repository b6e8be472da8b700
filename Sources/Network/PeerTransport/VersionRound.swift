internal import Base
internal import MartletMemberCore
internal import NIOCore
internal import NIOHTTP1

/// Collects the responses when all members are asked for their versions (`/version`).
final class VersionRound {
    private var remaining: Int
    private var versions: [PeerVersions] = []
    private let finish: ([PeerVersions]) -> Void

    /// - Parameters:
    ///   - count: the number of requests.
    ///   - finish: called once, when all have responded or failed; at once when `count` is 0.
    init(count: Int, finish: @escaping ([PeerVersions]) -> Void) {
        remaining = count
        self.finish = finish
        if count == 0 { finish([]) }
    }

    /// Adds one member's response, or its failure to respond.
    func add(_ member: PeerVersions) {
        versions.append(member)
        remaining -= 1
        if remaining == 0 { finish(versions.sorted { $0.member < $1.member }) }
    }
}

extension PeerVersions {
    /// Requests a member's versions, trying its URLs one after the other. `finish` is called once, on the event loop.
    static func request(
        from member: MemberID, urls: [String], through connector: PeerConnector, timeout: TimeAmount,
        finish: @escaping (PeerVersions) -> Void
    ) {
        guard let url = urls.first else { return finish(PeerVersions(member: member, server: nil, cluster: nil)) }
        SinglePeerRequest.send(.GET, "/version", to: url, through: connector, timeout: timeout) { result in
            if case .success(let response) = result, response.status == 200, let json = try? JSON.parse(response.body) {
                finish(
                    PeerVersions(
                        member: member, server: json["etcdserver"]?.string, cluster: json["etcdcluster"]?.string))
            } else {
                request(
                    from: member, urls: Array(urls.dropFirst()), through: connector, timeout: timeout, finish: finish)
            }
        }
    }
}
