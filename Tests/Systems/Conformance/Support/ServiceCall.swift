import Foundation
import MartletEtcdProto
import SwiftProtobuf

/// A response with etcd's common header.
protocol HeaderedResponse: Message {
    var header: Etcdserverpb_ResponseHeader { get set }
}

extension Etcdserverpb_LeaseKeepAliveResponse: HeaderedResponse {}
extension Etcdserverpb_LeaseLeasesResponse: HeaderedResponse {}
extension Etcdserverpb_LeaseTimeToLiveResponse: HeaderedResponse {}
extension V3electionpb_CampaignResponse: HeaderedResponse {}
extension V3electionpb_LeaderResponse: HeaderedResponse {}
extension V3electionpb_ProclaimResponse: HeaderedResponse {}
extension V3electionpb_ResignResponse: HeaderedResponse {}
extension V3lockpb_LockResponse: HeaderedResponse {}
extension V3lockpb_UnlockResponse: HeaderedResponse {}

/// A call of the Lease, Lock or Election service that `KVRequest` does not have.
struct ServiceCall: Sendable {
    var path: String
    var request: any Message
    var response: any HeaderedResponse.Type

    /// A stream that gets one request and is closed by the client.
    static func keepAlive(_ lease: Int64) -> ServiceCall {
        ServiceCall(
            path: "/etcdserverpb.Lease/LeaseKeepAlive",
            request: Etcdserverpb_LeaseKeepAliveRequest.with { $0.id = lease },
            response: Etcdserverpb_LeaseKeepAliveResponse.self)
    }

    static func timeToLive(_ lease: Int64, keys: Bool) -> ServiceCall {
        ServiceCall(
            path: "/etcdserverpb.Lease/LeaseTimeToLive",
            request: Etcdserverpb_LeaseTimeToLiveRequest.with {
                $0.id = lease
                $0.keys = keys
            }, response: Etcdserverpb_LeaseTimeToLiveResponse.self)
    }

    static let leases = ServiceCall(
        path: "/etcdserverpb.Lease/LeaseLeases", request: Etcdserverpb_LeaseLeasesRequest(),
        response: Etcdserverpb_LeaseLeasesResponse.self)

    static func lock(_ name: String, lease: Int64) -> ServiceCall {
        ServiceCall(
            path: "/v3lockpb.Lock/Lock",
            request: V3lockpb_LockRequest.with {
                $0.name = Data(name.utf8)
                $0.lease = lease
            }, response: V3lockpb_LockResponse.self)
    }

    static func unlock(_ key: String) -> ServiceCall {
        ServiceCall(
            path: "/v3lockpb.Lock/Unlock", request: V3lockpb_UnlockRequest.with { $0.key = Data(key.utf8) },
            response: V3lockpb_UnlockResponse.self)
    }

    static func campaign(_ name: String, lease: Int64, value: String) -> ServiceCall {
        ServiceCall(
            path: "/v3electionpb.Election/Campaign",
            request: V3electionpb_CampaignRequest.with {
                $0.name = Data(name.utf8)
                $0.lease = lease
                $0.value = Data(value.utf8)
            }, response: V3electionpb_CampaignResponse.self)
    }

    static func proclaim(_ leader: V3electionpb_LeaderKey, value: String) -> ServiceCall {
        ServiceCall(
            path: "/v3electionpb.Election/Proclaim",
            request: V3electionpb_ProclaimRequest.with {
                $0.leader = leader
                $0.value = Data(value.utf8)
            }, response: V3electionpb_ProclaimResponse.self)
    }

    static func leader(_ name: String) -> ServiceCall {
        ServiceCall(
            path: "/v3electionpb.Election/Leader",
            request: V3electionpb_LeaderRequest.with { $0.name = Data(name.utf8) },
            response: V3electionpb_LeaderResponse.self)
    }

    static func resign(_ leader: V3electionpb_LeaderKey) -> ServiceCall {
        ServiceCall(
            path: "/v3electionpb.Election/Resign", request: V3electionpb_ResignRequest.with { $0.leader = leader },
            response: V3electionpb_ResignResponse.self)
    }
}
