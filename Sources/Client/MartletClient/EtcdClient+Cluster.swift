internal import MartletEtcdProto
internal import SwiftProtobuf

/// An entry in the cluster's member list.
public struct Member: Sendable, Hashable {
    /// The member's ID, which the command line tools show in hexadecimal.
    public let id: UInt64
    /// The member's name; empty until the member has started.
    public let name: String
    /// The URLs at which other members reach this member.
    public let peerURLs: [String]
    /// The URLs at which clients reach this member.
    public let clientURLs: [String]
    /// Whether the member only receives the log, and does not vote.
    public let isLearner: Bool

    /// Creates a member value for use in a program's tests.
    public init(id: UInt64, name: String, peerURLs: [String] = [], clientURLs: [String] = [], isLearner: Bool = false) {
        self.id = id
        self.name = name
        self.isLearner = isLearner
        self.peerURLs = peerURLs
        self.clientURLs = clientURLs
    }

    fileprivate init(_ member: Etcdserverpb_Member) {
        id = member.id
        name = member.name
        isLearner = member.isLearner
        peerURLs = member.peerUrls
        clientURLs = member.clientUrls
    }
}

/// The status that a member reports about itself.
public struct MemberStatus: Sendable, Hashable {
    /// The ID of the member that answered.
    public let id: UInt64
    /// The ID of the leader according to this member; nil if the member knows no leader.
    public let leader: UInt64?
    /// The version of etcd's API that the member serves.
    public let version: String
    /// The current revision of the member's store.
    public let revision: Int64
    /// The size of the member's database.
    public let databaseBytes: Int64
    /// The part of the database's size that a defragmentation would keep.
    public let databaseBytesInUse: Int64
    /// The problems that the member reports: alarms, and the lack of a leader.
    public let errors: [String]

    /// Creates a member status for use in a program's tests.
    public init(
        id: UInt64, leader: UInt64?, version: String, revision: Int64, databaseBytes: Int64 = 0,
        databaseBytesInUse: Int64 = 0, errors: [String] = []
    ) {
        self.id = id
        self.leader = leader
        self.version = version
        self.revision = revision
        self.databaseBytes = databaseBytes
        self.databaseBytesInUse = databaseBytesInUse
        self.errors = errors
    }
}

/// An alarm that a member has raised. It stops writes until it is disarmed.
public struct Alarm: Sendable, Hashable {
    /// The ID of the member that raised the alarm.
    public let member: UInt64
    /// The name of the alarm's type: `NOSPACE` or `CORRUPT`.
    public var name: String { [.nospace: "NOSPACE", .corrupt: "CORRUPT"][type] ?? "\(type.rawValue)" }
    fileprivate let type: Etcdserverpb_AlarmType

    /// The alarm of a member that has reached the quota.
    public static func noSpace(of member: UInt64) -> Alarm { Alarm(member: member, type: .nospace) }

    /// The alarm of a member whose data differ from the others'.
    public static func corrupt(of member: UInt64) -> Alarm { Alarm(member: member, type: .corrupt) }
}

extension EtcdClient {
    /// The members of the cluster.
    public func members() async throws -> [Member] {
        let response: Etcdserverpb_MemberListResponse = try await call(
            "Cluster/MemberList", Etcdserverpb_MemberListRequest.with { $0.linearizable = true }, as: .retryable)
        return response.members.map(Member.init)
    }

    /// Adds a member to the cluster's configuration. Start the new member afterwards.
    @discardableResult public func addMember(peerURLs: [String], asLearner: Bool = true) async throws -> Member {
        let request: Etcdserverpb_MemberAddRequest = .with {
            $0.peerUrls = peerURLs
            $0.isLearner = asLearner
        }
        let response: Etcdserverpb_MemberAddResponse = try await call("Cluster/MemberAdd", request, as: .change)
        return Member(response.member)
    }

    /// Promotes a learner to a voter. The learner must have caught up with the leader.
    public func promoteMember(_ id: UInt64) async throws {
        let _: Etcdserverpb_MemberPromoteResponse = try await call(
            "Cluster/MemberPromote", Etcdserverpb_MemberPromoteRequest.with { $0.id = id }, as: .change)
    }

    /// Removes a member for good.
    public func removeMember(_ id: UInt64) async throws {
        let _: Etcdserverpb_MemberRemoveResponse = try await call(
            "Cluster/MemberRemove", Etcdserverpb_MemberRemoveRequest.with { $0.id = id }, as: .change)
    }

    /// The status of the member that gets the call; see ``eachEndpoint``.
    public func status() async throws -> MemberStatus {
        let status: Etcdserverpb_StatusResponse = try await call(
            "Maintenance/Status", Etcdserverpb_StatusRequest(), as: .local)
        return MemberStatus(
            id: status.header.memberID, leader: status.leader == 0 ? nil : status.leader, version: status.version,
            revision: status.header.revision, databaseBytes: status.dbSize, databaseBytesInUse: status.dbSizeInUse,
            errors: status.errors)
    }

    /// Rewrites the database of the member that gets the call; see ``eachEndpoint`` and ``withTimeout(_:)``.
    public func defragment() async throws {
        let _: Etcdserverpb_DefragmentResponse = try await call(
            "Maintenance/Defragment", Etcdserverpb_DefragmentRequest(), as: .maintenance)
    }

    /// Hands the leadership to a voter. The call must go to the leader; see ``eachEndpoint``.
    public func moveLeader(to member: UInt64) async throws {
        let _: Etcdserverpb_MoveLeaderResponse = try await call(
            "Maintenance/MoveLeader", Etcdserverpb_MoveLeaderRequest.with { $0.targetID = member }, as: .change)
    }

    /// Returns the alarms that are currently raised.
    public func alarms() async throws -> [Alarm] {
        let response: Etcdserverpb_AlarmResponse = try await call(
            "Maintenance/Alarm", Etcdserverpb_AlarmRequest(), as: .retryable)
        return response.alarms.map { Alarm(member: $0.memberID, type: $0.alarm) }
    }

    /// Clears an alarm.
    public func disarm(_ alarm: Alarm) async throws {
        let request: Etcdserverpb_AlarmRequest = .with {
            $0.action = .deactivate
            $0.memberID = alarm.member
            $0.alarm = alarm.type
        }
        let _: Etcdserverpb_AlarmResponse = try await call("Maintenance/Alarm", request, as: .change)
    }

    /// Streams a backup of one member in chunks. The backup is complete only if the iteration ends without an error.
    public func snapshot() -> Responses<ByteString> {
        Responses(
            isFinite: true,
            producing: { yield in
                try await call("Maintenance/Snapshot", Etcdserverpb_SnapshotRequest(), as: .local) {
                    (response: Etcdserverpb_SnapshotResponse) in
                    try await yield(ByteString(bytes: response.blob))
                }
            })
    }
}
