import Foundation
import MartletPlatformLinux
import MartletTLS
import TestSupport
import Testing

/// Which settings let a client's certificate pass at the peer port, and which certificates count as a member's.
@Suite(.serialized, .needsOwnProcess) struct PeerPortRuleTests {
    private func rule(peers: TLSSettings?, clients: TLSSettings?) throws -> PeerPortRule {
        func server(_ settings: TLSSettings?) throws -> ServerTLS? {
            try settings.map { try ServerTLS($0, offering: [], disk: LinuxDisk(), logger: .silent) }
        }
        return PeerPortRule(peers: try server(peers), peers ?? TLSSettings(), clients: try server(clients))
    }

    @Test func theRuleIsNeededOnlyIfAClientsCertificateMayPass() async throws {
        try await TLSFiles.with("the rule of the peer port") { files in
            let other = try #require(await TestAuthority.make(in: files.subdirectory("b"), for: "two authorities"))
            let renewed = try await files.authority.renewed(in: files.subdirectory("c"), name: "authority")
            let middle = try await files.authority.intermediate("middle")
            let both = try files.concatenate([other.certificate, files.authority.certificate], as: "both")
            let usual = files.settings()
            let cases: [(name: String, peers: TLSSettings?, clients: TLSSettings?, isNeeded: Bool)] = [
                ("one CA", usual, usual, true),
                ("a plain client port", usual, nil, true),
                ("a client port that verifies nobody", usual, files.settings(authority: ""), true),
                ("a bundle with the members' CA", usual, files.settings(authority: both), true),
                ("the renewed CA", usual, files.settings(authority: renewed.certificate), true),
                ("an intermediate for clients", usual, files.settings(authority: middle.certificate), true),
                ("an intermediate for members", files.settings(authority: middle.certificate), usual, true),
                ("two CAs of one name", usual, files.settings(authority: other.certificate), false),
                ("allowed common names", files.settings { $0.allowedCommonNames = ["server"] }, usual, false),
                ("allowed hosts", files.settings { $0.allowedHostNames = ["localhost"] }, usual, false),
                ("a peer port that verifies nobody", files.settings(authority: ""), usual, false),
                ("a plain peer port", nil, usual, false),
            ]
            for (name, peers, clients, isNeeded) in cases {
                let made = try rule(peers: peers, clients: clients)
                #expect(made.admitsClients == isNeeded && !made.isEnforced, "\(name)")
                made.isRequested = true
                #expect(made.isEnforced == isNeeded && !made.admitsClients, "\(name)")
            }
        }
    }

    @Test(arguments: [
        ("https://m1.db.example:2380", true), ("https://M1.db.example.:2380", true), ("http://m1.db.example:1", true),
        ("https://db.example:2380", false), ("https://a.m1.db.example:2380", false), ("https://10.0.0.1:2380", true),
        ("https://10.0.0.2:2380", false), ("https://[fe80:0::1%25eth0]:2380", true), ("https://app:2380", false),
        ("unix://m1.db.example", false), ("m1.db.example", false),
    ])
    func aCertificateIsValidForTheHostOfAURL(url: String, isValid: Bool) {
        let names = CertificateNames(commonName: "app", dnsNames: ["*.db.example"], addresses: ["10.0.0.1", "fe80::1"])
        #expect(names.match(oneOf: [url]) == isValid)
    }
}
