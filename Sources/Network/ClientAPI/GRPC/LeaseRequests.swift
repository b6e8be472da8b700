internal import Base
internal import MartletEtcdProto
internal import MartletMemberCore
internal import SwiftProtobuf

extension CallService {
    /// Decodes a unary call of `etcdserverpb.Lease` into a request to the member.
    func leaseRequest(_ method: Method, _ message: [UInt8]) throws -> ClientRequest.Body {
        switch method {
        case .leaseGrant:
            _ = try Etcdserverpb_LeaseGrantRequest(serializedBytes: message)
            return .leaseGrant(message)
        case .leaseRevoke:
            return .leaseRevoke(LeaseID(try Etcdserverpb_LeaseRevokeRequest(serializedBytes: message).id))
        case .leaseTimeToLive:
            let request = try Etcdserverpb_LeaseTimeToLiveRequest(serializedBytes: message)
            return .lease(LeaseRequest(.timeToLive(keys: request.keys), of: LeaseID(request.id)))
        case .leaseLeases:
            _ = try Etcdserverpb_LeaseLeasesRequest(serializedBytes: message)
            return .leases
        default: preconditionFailure("\(method) is no call of the lease service")
        }
    }
}
