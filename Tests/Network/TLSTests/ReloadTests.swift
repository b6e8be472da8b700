import Foundation
import MartletPlatformLinux
import MartletTLS
import TestSupport
import Testing

/// Files that are replaced badly, or in forms that jobs produce.
@Suite(.serialized, .needsOwnProcess) struct ReloadTests {
    private func read(_ path: String) throws -> Data { try Data(contentsOf: URL(fileURLWithPath: path)) }

    private func replace(_ path: String, by content: Data) throws {
        try content.write(to: URL(fileURLWithPath: path), options: .atomic)
    }

    private func isServed(_ client: ClientTLS, by server: EchoServer) async -> Bool {
        (try? await talk(to: server.port, client)) == "hello"
    }

    @Test func everyListOfAFileCounts() async throws {
        try await TLSFiles.with("several revocation lists") { files in
            let pair = try await files.authority.issue("revoked", commonName: "revoked")
            let (revoked, good) = (try client(files.settings(pair)), try client(files.settings()))
            let other = try await files.authority.intermediate("other")
            let der = try read(await files.authority.revoke([pair], file: "der", isPEM: false))
            let pem = try read(await files.authority.revoke([pair], file: "pem"))
            let emptyDER = try read(await other.revoke([], file: "empty-der", isPEM: false))
            let emptyPEM = try read(await other.revoke([], file: "empty-pem"))
            let text = try await Subprocess.run("/usr/bin/openssl", ["crl", "-text"], input: Array(pem)).text
            let lines = String(decoding: pem, as: UTF8.self)
            let forms: [String: Data] = [
                "two in DER": emptyDER + der, "two in PEM": emptyPEM + pem, "PEM and DER": emptyPEM + der,
                "DER and PEM": emptyDER + pem, "first of two": pem + emptyPEM, "text and PEM": Data(text.utf8),
                "no line between": emptyPEM.dropLast() + pem, "byte order mark": Data([0xEF, 0xBB, 0xBF]) + pem,
                "behind its authority": try read(files.authority.certificate) + pem,
                "indented, CRLF": emptyPEM + Data(("  " + lines.replacing("\n", with: "\r\n  ")).utf8),
            ]
            let path = files.directory + "/list"
            try replace(path, by: emptyDER)
            let server = try await echoServer(files.settings { $0.revocationListFile = path })
            for (name, content) in forms {
                try replace(path, by: emptyDER)
                #expect(await isServed(revoked, by: server), "before \(name)")
                try replace(path, by: content)
                #expect(await !isServed(revoked, by: server), "\(name)")
                #expect(await isServed(good, by: server), "\(name)")
            }
            await server.close()
        }
    }

    @Test func aListThatCannotBeReadRefusesAllClients() async throws {
        try await TLSFiles.with("unreadable revocation lists") { files in
            let path = try await files.authority.revoke([], file: "list")
            let (whole, good) = (try read(path), try client(files.settings()))
            let certificate = try await Subprocess.run(
                "/usr/bin/openssl",
                ["x509", "-in", files.authority.certificate, "-outform", "DER", "-out", path + ".der"])
            try #require(certificate.status == 0)
            let server = try await echoServer(files.settings { $0.revocationListFile = path })
            let contents: [String: Data?] = [
                "missing": nil, "empty": Data(), "cut short": whole.dropLast(40),
                "second cut short": whole + whole.dropLast(40), "a web page": Data("<html>404</html>\n".utf8),
                "a certificate": try read(files.authority.certificate), "one in DER": try read(path + ".der"),
                "text of a second": whole + Data("Certificate Revocation List (CRL):\n  Version 2\n".utf8),
            ]
            for (name, content) in contents {
                if let content {
                    try replace(path, by: content)
                } else {
                    try FileManager.default.removeItem(atPath: path)
                }
                #expect(await !isServed(good, by: server), "\(name)")
                try replace(path, by: whole)
                #expect(await isServed(good, by: server), "after \(name)")
            }
            await server.close()
        }
    }

    @Test func aRevokedMemberIsNotDialled() async throws {
        try await TLSFiles.with("revoked servers") { files in
            let pair = try await files.authority.issue("revoked", commonName: "revoked")
            let list = try await files.authority.revoke([pair], file: "list")
            let own = try await echoServer(files.settings { $0.revocationListFile = list })
            let other = try await echoServer(files.settings(pair))
            let dialling = try ClientTLS(files.settings(), disk: LinuxDisk(), revokingAs: own.tls, logger: .silent)
            #expect(await isServed(dialling, by: own))
            #expect(await !isServed(dialling, by: other))
            await own.close()
            await other.close()
        }
    }

    /// As `cp -p` or `rsync --inplace` leave it.
    @Test func aChangeThatKeepsSizeAndTimeIsNoticed() async throws {
        try await TLSFiles.with("files that change in place") { files in
            let pair = try await files.authority.issue("revoked", commonName: "revoked")
            let revoked = try client(files.settings(pair))
            let path = files.directory + "/list"
            func overwrite(with list: String) throws {
                let content = try read(list)
                try (content + Data(repeating: 10, count: 1_000 - content.count)).write(to: URL(fileURLWithPath: path))
                try FileManager.default.setAttributes(
                    [.modificationDate: Date(timeIntervalSince1970: 1)], ofItemAtPath: path)
            }
            try overwrite(with: await files.authority.revoke([], file: "empty"))
            let server = try await echoServer(files.settings { $0.revocationListFile = path })
            #expect(await isServed(revoked, by: server))
            try overwrite(with: await files.authority.revoke([pair], file: "full"))
            #expect(await !isServed(revoked, by: server))
            await server.close()
        }
    }

    /// The new authority is trusted beside the old one, the certificates follow, and the old one goes.
    @Test func anAuthorityIsRotatedWithoutARefusal() async throws {
        try await TLSFiles.with("a new authority") { files in
            let next = try #require(try await TestAuthority.make(in: files.directory, name: "next", for: ""))
            let (old, new) = (try read(files.authority.certificate), try read(next.certificate))
            let bundle = files.directory + "/bundle"
            try replace(bundle, by: old)
            let server = try await echoServer(files.settings(authority: bundle))
            let pairs = [
                try await files.authority.issue("before", commonName: "a"),
                try await next.issue("after", commonName: "b"),
            ]
            let clients = try pairs.map { try client(files.settings($0, authority: bundle)) }
            func served() async -> [Bool] {
                [await isServed(clients[0], by: server), await isServed(clients[1], by: server)]
            }
            #expect(await served() == [true, false])
            try replace(bundle, by: old + new)
            #expect(await served() == [true, true])
            // Go shows a certificate only if the server names its issuer.
            let asked = try await Subprocess.run(
                "/usr/bin/openssl", ["s_client", "-connect", "127.0.0.1:\(server.port)"])
            #expect(asked.text.contains(/CA names\n(CN ?= ?(authority|next)\n){2}/))
            let renewed = try await next.issue("renewed", commonName: "server")
            try replace(files.server.certificate, by: read(renewed.certificate))
            try replace(files.server.key, by: read(renewed.key))
            #expect(await served() == [true, true])
            try replace(bundle, by: new)
            #expect(await served() == [false, true])
            for damaged in [Data(), new + old.dropLast(40), Data("<html>404</html>".utf8)] {
                try replace(bundle, by: damaged)
                #expect(await served() == [false, true])
                #expect(server.tls.reload().filter { $0.error != nil }.map(\.kind) == [.authorities])
            }
            try replace(bundle, by: new + old)
            #expect(await served() == [true, true] && server.tls.reload().allSatisfy { $0.error == nil })
            await server.close()
        }
    }

    /// Many authorities make the reload long.
    @Test func connectionsThatArriveTogetherAllMeetTheNewAuthorities() async throws {
        try await TLSFiles.with("a removed authority") { files in
            let next = try #require(try await TestAuthority.make(in: files.directory, name: "next", for: ""))
            let (bundle, old) = (files.directory + "/bundle", try client(files.settings()))
            try replace(bundle, by: read(files.authority.certificate))
            let server = try await echoServer(files.settings(authority: bundle))
            #expect(await isServed(old, by: server))
            try replace(bundle, by: Data(repeatElement(read(next.certificate), count: 200).joined()))
            let port = server.port
            for attempt in (0..<4).map({ _ in Task { try? await talk(to: port, old) } }) {
                #expect(await attempt.value == nil)
            }
            await server.close()
        }
    }
}
