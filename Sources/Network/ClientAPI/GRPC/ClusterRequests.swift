internal import Base
internal import MartletEtcdProto
internal import MartletMemberCore

extension CallService {
    /// The request to the member for a unary call of `etcdserverpb.Cluster`, or of `etcdserverpb.Maintenance` except
    /// for alarms.
    func clusterRequest(_ method: Method, _ message: [UInt8], token: String?) throws -> ClientRequest.Body {
        let request = try WireMessage(message)
        switch method {
        case .memberList: return .memberList(linearizable: try request.bool(1))
        case .memberAdd:
            let isLearner = try request.bool(2)
            let urls = try peerURLs(request.contents(1), of: message)
            // Sorted, as etcd stores them.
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
            // The store decodes the revision; here only its type is checked.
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

/// The URLs as etcd writes them, if it can parse each: an invalid one crashes every etcd in the cluster when the change
/// is applied, and again at each start. etcd checks them only when a member is added.
private func peerURLs(_ positions: [Range<Int>], of message: [UInt8]) throws(EtcdError) -> [String] {
    guard !positions.isEmpty else { throw .badMemberURLs }
    do {
        return try positions.map { try ServerURL(String(decoding: message[$0], as: UTF8.self)).description }
    } catch { throw .badMemberURLs }
}
