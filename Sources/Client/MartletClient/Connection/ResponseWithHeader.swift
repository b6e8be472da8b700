internal import MartletEtcdProto

/// A response with etcd's standard header, from which `Monitor` learns the raft term. The responses of the common calls
/// conform.
protocol ResponseWithHeader {
    var header: Etcdserverpb_ResponseHeader { get }
}

extension Etcdserverpb_RangeResponse: ResponseWithHeader {}
extension Etcdserverpb_PutResponse: ResponseWithHeader {}
extension Etcdserverpb_DeleteRangeResponse: ResponseWithHeader {}
extension Etcdserverpb_TxnResponse: ResponseWithHeader {}
extension Etcdserverpb_LeaseGrantResponse: ResponseWithHeader {}
extension Etcdserverpb_LeaseRevokeResponse: ResponseWithHeader {}
extension Etcdserverpb_LeaseKeepAliveResponse: ResponseWithHeader {}
extension Etcdserverpb_LeaseTimeToLiveResponse: ResponseWithHeader {}
extension Etcdserverpb_MemberListResponse: ResponseWithHeader {}
extension Etcdserverpb_StatusResponse: ResponseWithHeader {}
extension Etcdserverpb_AuthenticateResponse: ResponseWithHeader {}
