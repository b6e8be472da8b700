import Foundation
import MartletPlatformLinux
import MartletTLS
import NIOCore
import TestSupport
import Testing

/// A changed revocation list or CA file closes the open connections of the certificates that it revokes, and no others.
@Suite(.serialized, .needsOwnProcess) struct OpenConnectionTests {
    /// Returns whether the server still receives what is sent on an open connection.
    private func reaches(_ server: EchoServer, over channel: any Channel) async -> Bool {
        let before = server.commonNames.count
        channel.writeAndFlush(ByteBuffer(string: "again"), promise: nil)
        _ = await becomesTrue { server.commonNames.count > before || !channel.isActive }
        return server.commonNames.count > before
    }

    @Test(arguments: [false, true])
    func aRevokedClientLosesItsConnection(revokesIntermediate: Bool) async throws {
        try await TLSFiles.with("revocation of open connections") { files in
            let middle = try await files.authority.intermediate("middle")
            let pair = try await middle.issue("app", commonName: "app")
            let path = try files.concatenate([await files.authority.revoke([], file: "empty")], as: "lists")
            let full =
                try await revokesIntermediate
                ? files.authority.revoke([.init(certificate: middle.certificate, key: "")], file: "full")
                : middle.revoke([pair], file: "full")
            let server = try await echoServer(files.settings { $0.revocationListFile = path })
            try await withConnection(to: server.port, client(files.settings())) { good, _ in
                try await withConnection(to: server.port, client(files.settings(pair))) { bad, _ in
                    try files.concatenate([full], as: "lists")
                    #expect(await becomesTrue { !bad.isActive })
                }
                #expect(await reaches(server, over: good))
            }
            await server.close()
        }
    }

    @Test func theClientsOfARemovedAuthorityLoseTheirConnections() async throws {
        try await TLSFiles.with("removal of an authority") { files in
            let other = try #require(await TestAuthority.make(in: files.directory, name: "other", for: "two CAs"))
            let pair = try await other.issue("app", commonName: "app")
            let path = try files.concatenate([files.authority.certificate, other.certificate], as: "trusted")
            let server = try await echoServer(files.settings { $0.trustedCAFile = path })
            try await withConnection(to: server.port, client(files.settings())) { good, _ in
                try await withConnection(to: server.port, client(files.settings(pair))) { bad, _ in
                    try files.concatenate([files.authority.certificate], as: "trusted")
                    #expect(await becomesTrue { !bad.isActive })
                }
                #expect(await reaches(server, over: good))
            }
            await server.close()
        }
    }

    @Test func aConnectionToARevokedServerIsClosed() async throws {
        try await TLSFiles.with("revocation of dialled servers") { files in
            let pair = try await files.authority.issue("revoked", commonName: "revoked")
            let path = try files.concatenate([await files.authority.revoke([], file: "empty")], as: "lists")
            let own = try await echoServer(files.settings { $0.revocationListFile = path })
            let other = try await echoServer(files.settings(pair))
            let dialling = try ClientTLS(files.settings(), disk: LinuxDisk(), revokingAs: own.tls, logger: .silent)
            try await withConnection(to: other.port, dialling) { channel, _ in
                try files.concatenate([await files.authority.revoke([pair], file: "full")], as: "lists")
                #expect(await becomesTrue { !channel.isActive })
            }
            await own.close()
            await other.close()
        }
    }

    @Test func aHalfWrittenListClosesNothingUntilItIsWhole() async throws {
        try await TLSFiles.with("half-written revocation lists") { files in
            let path = try files.concatenate([await files.authority.revoke([], file: "empty")], as: "lists")
            let full = try await files.authority.revoke([files.server], file: "full", isPEM: false)
            let server = try await echoServer(files.settings { $0.revocationListFile = path })
            try await withConnection(to: server.port, client(files.settings())) { channel, _ in
                try Data(contentsOf: URL(fileURLWithPath: full)).dropLast(20).write(to: URL(fileURLWithPath: path))
                // A failed reload is repeated after a second, so three of them span at least one look at the
                // connections.
                #expect(await becomesTrue { server.tls.reload().contains { $0.failures >= 3 } })
                #expect(await reaches(server, over: channel))
                try files.concatenate([full], as: "lists")
                #expect(await becomesTrue { !channel.isActive })
            }
            await server.close()
        }
    }
}
