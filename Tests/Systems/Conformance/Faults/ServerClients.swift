import Base
import ClusterSimulation
import Foundation
import MartletAuth
import MartletEtcdProto
import MartletHTTP2
import MartletMVCC
import MartletMemberCore
import MartletWatch
import NIOCore
import Platform
import SwiftProtobuf
import Synchronization
import TestSupport

/// Lets the clients of the simulation work on real servers. Their users log in with a password, which is their name.
final class ServerClients: ClientHost, @unchecked Sendable {
    // SAFETY: the workloads run on `queue` alone, and so does everything here but the calls' tasks, which share the
    // servers, connections and tokens under locks.
    private let queue = DispatchQueue(label: "clients")
    /// All members that there have been; each keeps its place.
    private let servers: Mutex<[(id: MemberID, options: TestServer.Options)]>
    private(set) var members: [Int]
    private let start = ContinuousClock.now
    private let connections = Mutex<[Int: UnaryClient]>([:])
    private let tokens = Mutex<[String: String]>([:])
    private var violation: (any Error)?
    private var isClosed = false
    var compactedRevision: Int64 = 0
    /// Added to each timeout, since a call that times out closes the connection that all calls share. Set it before
    /// the workloads start.
    var extraTimeout: Duration = .zero

    init(_ cluster: ClusterUnderTest) {
        servers = Mutex(cluster.members.map { (MemberID($0.id), $0.options) })
        members = Array(cluster.members.indices)
    }

    /// From now on clients choose among these members.
    func use(_ current: [ClusterUnderTest.Member]) {
        let places = servers.withLock { servers in
            current.map { member in
                if let known = servers.firstIndex(where: { $0.id.rawValue == member.id }) { return known }
                servers.append((MemberID(member.id), member.options))
                return servers.count - 1
            }
        }
        queue.sync { members = places }
    }

    var now: Instant { Instant(nanoseconds: UInt64((ContinuousClock.now - start).inNanoseconds)) }

    func id(of member: Int) -> MemberID { servers.withLock { $0[member].id } }

    /// Runs something where the workloads run.
    /// - Throws: the first violation that they have found.
    func perform<R: Sendable>(_ body: @escaping @Sendable () throws -> R) async throws -> R {
        try await withCheckedThrowingContinuation { continuation in
            queue.async { [self] in
                continuation.resume(with: Result { if let violation { throw violation } else { try body() } })
            }
        }
    }

    private func run(_ action: () throws -> Void) {
        guard violation == nil, !isClosed else { return }
        do { try action() } catch { violation = error }
    }

    func schedule(after delay: Duration, _ action: @escaping () throws -> Void) {
        nonisolated(unsafe) let action = action
        queue.asyncAfter(deadline: .now() + .nanoseconds(Int(delay.inNanoseconds))) { [self] in run(action) }
    }

    func call(
        _ body: ClientRequest.Body, at member: Int, credentials: ClientCredentials?, timeout: Duration,
        _ done: @escaping (CallResult) throws -> Void
    ) {
        nonisolated(unsafe) let done = done
        let user = if case .certificate(let name)? = credentials { name } else { "root" }
        let limit = TimeAmount(timeout + extraTimeout)
        Task { [self] in
            let result = await answer(to: body, of: user, at: member, timeout: limit)
            queue.async { [self] in run { try done(result) } }
        }
    }

    /// Watches share the connections of the calls, and receive their responses without delay.
    func watch(
        _ description: WatchDescription, at member: Int, slowness: Duration,
        _ receive: @escaping (WatchStreamEvent) throws -> Void
    ) -> WatchControls? {
        guard let connection = connections.withLock({ $0[member] }) else { return nil }
        nonisolated(unsafe) var receive = Optional(receive)
        let stream = connection.open("/etcdserverpb.Watch/Watch") { [self] event in
            queue.async { [self] in
                run {
                    guard let deliver = receive else { return }
                    if case .message(let bytes) = event { return try deliver(.response(.init(serializedBytes: bytes))) }
                    receive = nil
                    try deliver(.lost)
                }
            }
        }
        let range = description.subject.range
        stream.send(
            Etcdserverpb_WatchRequest.encoded {
                $0.createRequest.key = Data(range.start)
                $0.createRequest.rangeEnd = Data(range.isSingleKey ? [] : range.end ?? [0])
                $0.createRequest.startRevision = description.startRevision
                $0.createRequest.prevKv = description.subject.hasPrevious
                $0.createRequest.fragment = description.subject.allowsFragments
            })
        return WatchControls {
            stream.send(Etcdserverpb_WatchRequest.encoded { $0.progressRequest = .init() })
        } close: {
            receive = nil
            stream.cancel()
        }
    }

    private func connection(with member: Int) async -> UnaryClient? {
        if let known = connections.withLock({ $0[member] }) { return known }
        let server = servers.withLock { $0[member].options }
        guard let new = try? await UnaryClient.connect(to: server) else { return nil }
        // Another call may have connected meanwhile.
        let other = connections.withLock { connections in
            defer { connections[member] = connections[member] ?? new }
            return connections[member]
        }
        if other != nil { await new.close() }
        return other ?? new
    }

    private func answer(
        to body: ClientRequest.Body, of user: String, at member: Int, timeout: TimeAmount
    ) async -> CallResult {
        guard let connection = await connection(with: member) else { return .failure(.lost) }
        if case .lease(let request) = body {
            let message = Etcdserverpb_LeaseKeepAliveRequest.encoded { $0.id = request.lease.rawValue }
            guard let bytes = await connection.exchange("/etcdserverpb.Lease/LeaseKeepAlive", message, timeout: timeout)
            else { return await lost(member, connection) }
            return .success(bytes)
        }
        guard let (path, message) = body.call else { preconditionFailure("\(body) is no call of these workloads") }
        let metadata = tokens.withLock { $0[user] }.map { [("token", $0)] } ?? []
        guard let answer = try? await connection.call(path, message, metadata: metadata, timeout: timeout) else {
            return await lost(member, connection)
        }
        switch answer {
        case .message(let bytes): return .success(bytes)
        case .failure(.unavailable, _), .failure(.deadlineExceeded, _), .failure(.cancelled, _):
            return await lost(member, connection)
        case .failure(let code, let text):
            if code == .unauthenticated || text.hasSuffix("user name is empty"),
                let token = try? await AuthClient(connection: connection).logIn(user, user)
            {
                tokens.withLock { $0[user] = token }
            }
            return .failure(.refused(EtcdError(code, text)))
        }
    }

    /// The next call opens a new connection.
    private func lost(_ member: Int, _ connection: UnaryClient) async -> CallResult {
        // The other calls of a closed connection fail, too, and must not drop its successor.
        connections.withLock { if $0[member]?.isSame(as: connection) == true { $0[member] = nil } }
        await connection.close()
        return .failure(.lost)
    }

    /// The workloads are not called afterwards.
    func close() async {
        queue.sync { isClosed = true }
        for connection in connections.withLock({ $0.values.map(\.self) }) { await connection.close() }
    }
}

extension ClientRequest.Body {
    /// The gRPC call that a client makes for it.
    fileprivate var call: (path: String, message: [UInt8])? {
        switch self {
        case .range(let message): ("/etcdserverpb.KV/Range", message)
        case .put(let message): ("/etcdserverpb.KV/Put", message)
        case .deleteRange(let message): ("/etcdserverpb.KV/DeleteRange", message)
        case .txn(let message, _): ("/etcdserverpb.KV/Txn", message)
        case .leaseGrant(let message): ("/etcdserverpb.Lease/LeaseGrant", message)
        case .leaseRevoke(let id):
            ("/etcdserverpb.Lease/LeaseRevoke", Etcdserverpb_LeaseRevokeRequest.encoded { $0.id = id.rawValue })
        case .compaction(let message): ("/etcdserverpb.KV/Compact", message)
        case .status: ("/etcdserverpb.Maintenance/Status", [])
        case .downgrade(let message): ("/etcdserverpb.Maintenance/Downgrade", message)
        case .memberList(let isLinearizable):
            (
                "/etcdserverpb.Cluster/MemberList",
                Etcdserverpb_MemberListRequest.encoded { $0.linearizable = isLinearizable }
            )
        case .memberAdd(let urls, let isLearner):
            (
                "/etcdserverpb.Cluster/MemberAdd",
                Etcdserverpb_MemberAddRequest.encoded { ($0.peerUrls, $0.isLearner) = (urls, isLearner) }
            )
        case .memberPromote(let id, _, _):
            ("/etcdserverpb.Cluster/MemberPromote", Etcdserverpb_MemberPromoteRequest.encoded { $0.id = id.rawValue })
        case .memberRemove(let id):
            ("/etcdserverpb.Cluster/MemberRemove", Etcdserverpb_MemberRemoveRequest.encoded { $0.id = id.rawValue })
        case .moveLeader(let id):
            (
                "/etcdserverpb.Maintenance/MoveLeader",
                Etcdserverpb_MoveLeaderRequest.encoded { $0.targetID = id.rawValue }
            )
        case .auth(.change(.authUserAdd, let message)):
            (try? Etcdserverpb_AuthUserAddRequest(serializedBytes: message).name).map { name in
                (
                    "/etcdserverpb.Auth/UserAdd",
                    Etcdserverpb_AuthUserAddRequest.encoded { ($0.name, $0.password) = (name, name) }
                )
            }
        case .auth(.change(.authRoleAdd, let message)): ("/etcdserverpb.Auth/RoleAdd", message)
        case .auth(.change(.authUserGrantRole, let message)): ("/etcdserverpb.Auth/UserGrantRole", message)
        case .auth(.change(.authRoleGrantPermission, let message)): ("/etcdserverpb.Auth/RoleGrantPermission", message)
        case .auth(.change(.authRoleRevokePermission, let message)):
            ("/etcdserverpb.Auth/RoleRevokePermission", message)
        case .auth(.change(.authEnable, let message)): ("/etcdserverpb.Auth/AuthEnable", message)
        default: nil
        }
    }
}

extension SwiftProtobuf.Message {
    fileprivate static func encoded(_ fill: (inout Self) -> Void) -> [UInt8] {
        do { return try with(fill).serializedBytes() } catch {
            preconditionFailure("cannot encode a request: \(error)")
        }
    }
}
