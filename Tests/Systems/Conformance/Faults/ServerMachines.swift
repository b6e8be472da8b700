import Base
import ClusterSimulation
import Foundation
import MartletEtcdProto
import MartletMemberCore
import MartletMembership
import SwiftProtobuf
import Synchronization
import TestSupport
import Testing

/// Lets the operators of the simulation start and stop real servers. It records their requests, and the task that
/// drives the cluster carries them out in ``supervise(_:_:)``.
final class ServerMachines: MachineHost, Sendable {
    private static let raiseFlag = "--raise-cluster-version"

    private let listed = Mutex<[ClusterMember]?>(nil)
    private let restarts = Mutex<[(member: Int, raisesClusterVersion: Bool)]>([])

    func makePeerURL() -> String { "http://127.0.0.1:\(LoopbackPorts.next())" }

    func startNewMembers(of cluster: JoinedCluster) { listed.withLock { $0 = cluster.members } }

    func restart(_ member: Int, raisesClusterVersion: Bool) {
        restarts.withLock { $0.append((member, raisesClusterVersion)) }
    }

    /// Carries out the requests so far, and starts the members that are down, as a service manager does.
    func supervise(_ cluster: ClusterUnderTest, _ clients: ServerClients) async throws {
        for i in cluster.running where cluster.members[i].server?.isRunning == false {
            try await checkEnd(of: cluster.members[i])
            await cluster.crash(i)
        }
        if let members = listed.withLock({ $0.take() }) {
            await cluster.adopt(try members.map { ($0.id.rawValue, try #require(URL(string: $0.peerURLs[0])?.port)) })
            let voters = members.filter { !$0.isLearner }.map(\.id.rawValue)
            clients.use(cluster.members.filter { voters.contains($0.id) })
        }
        for (member, raises) in restarts.withLock({ exchange(&$0, with: []) }) {
            let i = try #require(cluster.members.firstIndex { $0.id == clients.id(of: member).rawValue })
            await cluster.stop(i)
            try cluster.launch(i) {
                $0.arguments.removeAll { $0 == Self.raiseFlag }
                if raises { $0.arguments.append(Self.raiseFlag) }
            }
        }
        for i in cluster.members.indices where cluster.members[i].server == nil { try cluster.launch(i) { _ in } }
    }

    /// Follows the operators' last change, of which they may have got no response.
    func settle(_ cluster: ClusterUnderTest, _ clients: ServerClients) async throws {
        let request = Etcdserverpb_MemberListRequest.with { $0.linearizable = true }
        try await cluster.wait("the start of all members") {
            let list: Etcdserverpb_MemberListResponse? = try? await cluster.ask(
                cluster.leader(), "Cluster/MemberList", request)
            if let list { startNewMembers(of: JoinedCluster(list.header, list.members)) }
            try await supervise(cluster, clients)
            return list?.members.allSatisfy { !$0.name.isEmpty } ?? false
        }
    }

    /// A process may end by itself if its member has been removed, or if it tried to join with an outdated list.
    private func checkEnd(of member: ClusterUnderTest.Member) async throws {
        let server = try #require(member.server)
        let end = try #require(await server.waitForEnd())
        let hasJoined = FileManager.default.fileExists(atPath: member.options.dataDirectory + "/member/wal")
        let isExpected = !end.signalled && (!hasJoined || server.log.contains("permanently removed"))
        try #require(isExpected, "\(member) has ended:\n\(server.lastLines(12))")
    }
}
