import MartletEtcdProto
import MartletProtoJSON
import SwiftProtobuf

/// The services whose messages are tested.
let catalog = MessageCatalog(
    ServiceDefinitions.files,
    services: [
        "etcdserverpb.KV", "etcdserverpb.Watch", "etcdserverpb.Lease", "etcdserverpb.Cluster",
        "etcdserverpb.Maintenance", "etcdserverpb.Auth", "v3lockpb.Lock", "v3electionpb.Election",
    ])

/// The generated type of each message that is a request or a response, by its full name.
let generatedTypes: [String: any Message.Type] = Dictionary(
    uniqueKeysWithValues: ([
        Etcdserverpb_RangeRequest.self, Etcdserverpb_RangeResponse.self, Etcdserverpb_RangeStreamResponse.self,
        Etcdserverpb_PutRequest.self, Etcdserverpb_PutResponse.self, Etcdserverpb_DeleteRangeRequest.self,
        Etcdserverpb_DeleteRangeResponse.self, Etcdserverpb_TxnRequest.self, Etcdserverpb_TxnResponse.self,
        Etcdserverpb_CompactionRequest.self, Etcdserverpb_CompactionResponse.self, Etcdserverpb_WatchRequest.self,
        Etcdserverpb_WatchResponse.self, Etcdserverpb_LeaseGrantRequest.self, Etcdserverpb_LeaseGrantResponse.self,
        Etcdserverpb_LeaseRevokeRequest.self, Etcdserverpb_LeaseRevokeResponse.self,
        Etcdserverpb_LeaseKeepAliveRequest.self, Etcdserverpb_LeaseKeepAliveResponse.self,
        Etcdserverpb_LeaseTimeToLiveRequest.self, Etcdserverpb_LeaseTimeToLiveResponse.self,
        Etcdserverpb_LeaseLeasesRequest.self, Etcdserverpb_LeaseLeasesResponse.self,
        Etcdserverpb_MemberAddRequest.self, Etcdserverpb_MemberAddResponse.self,
        Etcdserverpb_MemberRemoveRequest.self, Etcdserverpb_MemberRemoveResponse.self,
        Etcdserverpb_MemberUpdateRequest.self, Etcdserverpb_MemberUpdateResponse.self,
        Etcdserverpb_MemberListRequest.self, Etcdserverpb_MemberListResponse.self,
        Etcdserverpb_MemberPromoteRequest.self, Etcdserverpb_MemberPromoteResponse.self,
        Etcdserverpb_AlarmRequest.self, Etcdserverpb_AlarmResponse.self, Etcdserverpb_StatusRequest.self,
        Etcdserverpb_StatusResponse.self, Etcdserverpb_DefragmentRequest.self, Etcdserverpb_DefragmentResponse.self,
        Etcdserverpb_HashRequest.self, Etcdserverpb_HashResponse.self, Etcdserverpb_HashKVRequest.self,
        Etcdserverpb_HashKVResponse.self, Etcdserverpb_SnapshotRequest.self, Etcdserverpb_SnapshotResponse.self,
        Etcdserverpb_MoveLeaderRequest.self, Etcdserverpb_MoveLeaderResponse.self,
        Etcdserverpb_DowngradeRequest.self, Etcdserverpb_DowngradeResponse.self,
        Etcdserverpb_AuthEnableRequest.self, Etcdserverpb_AuthEnableResponse.self,
        Etcdserverpb_AuthDisableRequest.self, Etcdserverpb_AuthDisableResponse.self,
        Etcdserverpb_AuthStatusRequest.self, Etcdserverpb_AuthStatusResponse.self,
        Etcdserverpb_AuthenticateRequest.self, Etcdserverpb_AuthenticateResponse.self,
        Etcdserverpb_AuthUserAddRequest.self, Etcdserverpb_AuthUserAddResponse.self,
        Etcdserverpb_AuthUserGetRequest.self, Etcdserverpb_AuthUserGetResponse.self,
        Etcdserverpb_AuthUserListRequest.self, Etcdserverpb_AuthUserListResponse.self,
        Etcdserverpb_AuthUserDeleteRequest.self, Etcdserverpb_AuthUserDeleteResponse.self,
        Etcdserverpb_AuthUserChangePasswordRequest.self, Etcdserverpb_AuthUserChangePasswordResponse.self,
        Etcdserverpb_AuthUserGrantRoleRequest.self, Etcdserverpb_AuthUserGrantRoleResponse.self,
        Etcdserverpb_AuthUserRevokeRoleRequest.self, Etcdserverpb_AuthUserRevokeRoleResponse.self,
        Etcdserverpb_AuthRoleAddRequest.self, Etcdserverpb_AuthRoleAddResponse.self,
        Etcdserverpb_AuthRoleGetRequest.self, Etcdserverpb_AuthRoleGetResponse.self,
        Etcdserverpb_AuthRoleListRequest.self, Etcdserverpb_AuthRoleListResponse.self,
        Etcdserverpb_AuthRoleDeleteRequest.self, Etcdserverpb_AuthRoleDeleteResponse.self,
        Etcdserverpb_AuthRoleGrantPermissionRequest.self, Etcdserverpb_AuthRoleGrantPermissionResponse.self,
        Etcdserverpb_AuthRoleRevokePermissionRequest.self, Etcdserverpb_AuthRoleRevokePermissionResponse.self,
        V3lockpb_LockRequest.self, V3lockpb_LockResponse.self, V3lockpb_UnlockRequest.self,
        V3lockpb_UnlockResponse.self, V3electionpb_CampaignRequest.self, V3electionpb_CampaignResponse.self,
        V3electionpb_ProclaimRequest.self, V3electionpb_ProclaimResponse.self, V3electionpb_LeaderRequest.self,
        V3electionpb_LeaderResponse.self, V3electionpb_ResignRequest.self, V3electionpb_ResignResponse.self,
    ] as [any Message.Type]).map { ($0.protoMessageName, $0) })
