internal import Base
internal import MartletEtcdProto
internal import MartletMemberCore

extension CallService {
    /// Decodes a unary call of `etcdserverpb.Cluster` or `etcdserverpb.Maintenance`, other than `Alarm`, into a request
    /// to the member.
    func clusterRequest(_ method: Method, _ message: [UInt8], token: String?) throws -> ClientRequest.Body {
        let request = try WireMessage(message)
        switch method {
        case .memberList: return .memberList(linearizable: try request.bool(1))
        case .memberAdd:
            let isLearner = try request.bool(2)
            let urls = try peerURLs(request.contents(1), of: message)
            // Sort the URLs, because etcd stores them sorted.
            return .memberAdd(
                peerURLs: urls.sorted { $0.utf8.lexicographicallyPrecedes($1.utf8) }, isLearner: isLearner)
        case .memberUpdate:
            let id = MemberID(try request.unsigned(1))
            return .memberUpdate(id, peerURLs: try peerURLs(request.contents(2), of: message))
        case .memberRemove: return .memberRemove(MemberID(try request.unsigned(1)))
        case .memberPromote: return .memberPromote(MemberID(try request.unsigned(1)), forwarded: false, token: token)
        case .moveLeader: return .moveLeader(to: MemberID(try request.unsigned(1)))
        case .hash: return .hash
        case .hashKV:
            // Field 1 is the revision. Check only its wire type here, because the store decodes the request itself.
            _ = try request.signed(1)
            return .hashKV(message)
        case .snapshot: return .snapshot
        case .defragment: return .defragment
        case .status: return .status
        case .downgrade: return .downgrade(message)
        default: preconditionFailure("\(method) is no call of the cluster or maintenance service")
        }
    }
}

/// Validates peer URLs, and returns them in the form that etcd writes. An invalid URL would crash every etcd member of
/// the cluster when the change is applied, and again at each start. etcd itself validates the URLs only when a member
/// is added.
private func peerURLs(_ positions: [Range<Int>], of message: [UInt8]) throws(EtcdError) -> [String] {
    guard !positions.isEmpty else { throw .badMemberURLs }
    do {
        return try positions.map { try ServerURL(String(decoding: message[$0], as: UTF8.self)).description }
    } catch { throw .badMemberURLs }
}
