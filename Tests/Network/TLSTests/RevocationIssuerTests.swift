import Foundation
import MartletTLS
import TestSupport
import Testing

extension TLSFiles {
    /// Creates a subdirectory, in which a second authority may have the name of the first.
    func subdirectory(_ name: String) throws -> String {
        let path = "\(directory)/\(name)"
        try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: false)
        return path
    }

    /// Writes the concatenation of some files, and returns its path.
    @discardableResult func concatenate(_ paths: [String], as name: String) throws -> String {
        let path = "\(directory)/\(name)"
        try Data(paths.map { try Data(contentsOf: URL(fileURLWithPath: $0)) }.joined())
            .write(to: URL(fileURLWithPath: path), options: .atomic)
        return path
    }
}

/// A revocation list counts for the certificates of its own issuer, and for no others.
@Suite(.serialized, .needsOwnProcess) struct RevocationIssuerTests {
    /// Returns for each certificate whether a server with these authorities and lists serves it.
    private func served(
        _ pairs: [TestAuthority.KeyPair], trusting authorities: [TestAuthority], lists: [String], _ files: TLSFiles
    ) async throws -> [Bool] {
        let list = try files.concatenate(lists, as: "lists")
        let trusted = try files.concatenate(authorities.map(\.certificate), as: "trusted")
        let server = try await echoServer(files.settings(authority: trusted) { $0.revocationListFile = list })
        var results: [Bool] = []
        for pair in pairs {
            let dialer = try client(files.settings(pair))
            results.append((try? await talk(to: server.port, dialer)) == "hello")
        }
        await server.close()
        return results
    }

    /// The first authority has the name `authority`. Both count their serial numbers from 1.
    @Test(arguments: ["other", "authority"], [false, true])
    func aListSparesTheSameSerialNumberOfAnotherAuthority(name: String, namesKey: Bool) async throws {
        try await TLSFiles.with("revocation by two authorities") { files in
            let first = files.authority
            let second = try #require(await TestAuthority.make(in: files.subdirectory("b"), name: name, for: "CRLs"))
            var pairs: [TestAuthority.KeyPair] = []
            for authority in [first, second] {
                for serial in UInt64(1)...2 {
                    pairs.append(try await authority.issue("n\(serial)", commonName: "app", serial: serial))
                }
            }
            let lists = [
                try await first.revoke([pairs[0]], file: "list", namesKey: namesKey),
                try await second.revoke([pairs[3]], file: "list", isPEM: false, namesKey: namesKey),
            ]
            let both = try await served(pairs, trusting: [first, second], lists: lists, files)
            #expect(both == [false, true, true, false])
            let one = try await served(pairs, trusting: [first, second], lists: [lists[1]], files)
            #expect(one == [true, true, true, false])
        }
    }

    @Test func aListOfAnIntermediateSparesTheSameSerialNumberOfTheRoot() async throws {
        try await TLSFiles.with("revocation by an intermediate") { files in
            let middle = try await files.authority.intermediate("middle")
            let pairs = [
                try await middle.issue("below", commonName: "app", serial: 7),
                try await files.authority.issue("direct", commonName: "app", serial: 7),
            ]
            let list = try await middle.revoke([pairs[0]], file: "list")
            #expect(try await served(pairs, trusting: [files.authority], lists: [list], files) == [false, true])
        }
    }

    /// Some tools rewrite the authority's name when they copy it into a list.
    @Test(arguments: ["authority", "rewritten"])
    func aListCountsIfItIsSignedWithTheIssuersKey(name: String) async throws {
        try await TLSFiles.with("revocation by a renewed authority") { files in
            let pairs = [try await files.authority.issue("old", commonName: "app", serial: 1), files.server]
            let renewed = try await files.authority.renewed(in: files.subdirectory("b"), name: name)
            let list = try await renewed.revoke([pairs[0]], file: "list")
            let results = try await served(pairs, trusting: [files.authority, renewed], lists: [list], files)
            #expect(results == [false, true])
        }
    }

    @Test func aNewKeyRevokesTheRandomSerialNumbersOfTheFormerOne() async throws {
        try await TLSFiles.with("revocation with a new key") { files in
            let old = try await files.authority.issue("old", commonName: "app", serial: 0x3A91_07C2_55E0_1B44)
            let successor = try #require(await TestAuthority.make(in: files.subdirectory("b"), for: "CRLs"))
            let list = try await successor.revoke([old], file: "list", namesKey: true)
            let results = try await served(
                [old, files.server], trusting: [files.authority, successor], lists: [list], files)
            #expect(results == [false, true])
        }
    }
}
