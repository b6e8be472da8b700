import Base
import Foundation
import Logging
import LoggingTestSupport
import MartletMemberCore
import MartletMembership
import MartletPeerTransport
import MartletPlatformLinux
import MartletTLS
import NIOCore
import NIOPosix
import TestSupport
import Testing

/// A restricted peer port follows the membership, so that it keeps strangers out and never a member.
@Suite(.serialized, .needsOwnProcess) struct PeerAdmissionTests {
    /// The certificates of one authority. The peers listen on 127.0.0.1, for which `member` is valid.
    private struct Certificates {
        var member: TLSSettings
        /// A certificate for the host of ``PeerAdmissionTests/elsewhere``.
        var elsewhere: TLSSettings
        var tenant: TLSSettings
    }

    /// A peer URL on another host, at which nobody listens.
    private let elsewhere: String = "https://127.0.0.9:\(LoopbackPorts.next())"

    private func withCertificates(_ body: (Certificates) async throws -> Void) async throws {
        let directory = try PackageFiles.temporaryDirectory("peer-admission")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        guard let authority = try await TestAuthority.make(in: directory, for: "the restricted peer port") else {
            return
        }
        func settings(_ name: String, _ names: [String]) async throws -> TLSSettings {
            let pair = try await authority.issue(name, commonName: name, names: names)
            var settings = TLSSettings()
            settings.certificateFile = pair.certificate
            settings.keyFile = pair.key
            settings.trustedCAFile = authority.certificate
            return settings
        }
        try await body(
            Certificates(
                member: settings("member", ["IP:127.0.0.1"]), elsewhere: settings("elsewhere", ["IP:127.0.0.9"]),
                tenant: settings("tenant", [])))
    }

    private func dialling(_ settings: TLSSettings) throws -> ClientTLS {
        try ClientTLS(settings, disk: LinuxDisk(), logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
    }

    private func directory(_ settings: TLSSettings) throws -> ClusterDirectory {
        ClusterDirectory(eventLoop: TestPeer.group.next(), timeout: patience, tls: try dialling(settings))
    }

    private func serves(_ peer: TestPeer, _ settings: TLSSettings) async throws -> Bool {
        try await directory(settings).cluster(at: [peer.url]) != nil
    }

    private func tell(_ peer: TestPeer, _ changes: PeerChange...) {
        var work = PeerWork()
        work.changes = changes
        peer.transport.send(work)
    }

    @Test func thePortFollowsTheRecordAndTheMembers() async throws {
        try await withCertificates { certificates in
            let peer = try await TestPeer(1, security: certificates.member)
            #expect(try await serves(peer, certificates.tenant))
            tell(peer, .restrict(true))
            #expect(try await !serves(peer, certificates.tenant))
            #expect(try await !serves(peer, certificates.elsewhere))
            #expect(try await serves(peer, certificates.member))
            tell(peer, .add(MemberID(2), peerURLs: [elsewhere]))
            #expect(try await serves(peer, certificates.elsewhere))
            tell(peer, .add(MemberID(2), peerURLs: ["https://127.0.0.10:\(LoopbackPorts.next())"]))
            #expect(try await serves(peer, certificates.elsewhere), "the member still runs at its former URL")
            tell(peer, .remove(MemberID(2)))
            #expect(try await !serves(peer, certificates.elsewhere))
            tell(peer, .restrict(false))
            #expect(try await serves(peer, certificates.tenant))
            await peer.stop()
        }
    }

    @Test func aStreamFromBeforeTheRecordIsClosed() async throws {
        try await withCertificates { certificates in
            let peer = try await TestPeer(1, security: certificates.member)
            let impostor = try await TestPeer(2, security: certificates.member, dialling: dialling(certificates.tenant))
            #expect(await TestPeer.meet(peer, impostor))
            #expect(await peer.streams(to: impostor))
            tell(peer, .restrict(true))
            #expect(await becomesTrue { !impostor.log.lines(with: "lost TCP streaming connection").isEmpty })
            #expect(await becomesTrue { !peer.log.lines(with: "not valid for any member's peer URL").isEmpty })
            #expect(!impostor.host.contains { if case .removedFromCluster = $0 { true } else { false } })
            await impostor.stop()
            await peer.stop()
        }
    }

    @Test func aMemberThatIsBehindLearnsOfANewOneFromItsPeers() async throws {
        try await withCertificates { certificates in
            let added = MemberStatistics.Member(
                id: MemberID(3), name: "new", peerURLs: [elsewhere], clientURLs: [], isLearner: false)
            let current = try await TestPeer(2, security: certificates.member, knownMembers: [added])
            let behind = try await TestPeer(1, security: certificates.member)
            behind.know(current)
            tell(behind, .restrict(true))
            #expect(try await !serves(behind, certificates.elsewhere))
            #expect(try await becomesTrue { try await serves(behind, certificates.elsewhere) })
            #expect(try await !serves(behind, certificates.tenant))
            await behind.stop()
            await current.stop()
        }
    }

    @Test func aNewMemberIsRestrictedBeforeItHasTheRecord() async throws {
        try await withCertificates { certificates in
            let old = try await TestPeer(1, security: certificates.member)
            tell(old, .restrict(true))
            let new = try await TestPeer(2, security: certificates.member, joining: old)
            #expect(try await !serves(new, certificates.tenant))
            tell(old, .restrict(false))
            #expect(try await becomesTrue { try await serves(new, certificates.tenant) })
            await new.stop()
            await old.stop()
        }
    }

    @Test func aRemovedMemberLearnsOfItsRemovalAndThatTheOthersRun() async throws {
        try await withCertificates { certificates in
            let peer = try await TestPeer(1, security: certificates.member)
            tell(peer, .restrict(true), .remove(MemberID(2)))
            let removed = try await TestPeer(
                2, security: certificates.member, dialling: dialling(certificates.elsewhere))
            removed.know(peer)
            #expect(
                await becomesTrue { removed.host.contains { if case .removedFromCluster = $0 { true } else { false } } }
            )
            let known = try #require(await directory(certificates.member).cluster(at: [peer.url]))
            let running = try await directory(certificates.elsewhere).running(known.members, in: known.id).get()
            #expect(running.map(\.id) == [peer.id])
            await removed.stop()
            await peer.stop()
        }
    }
}
