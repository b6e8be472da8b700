import Base
import Foundation
import MartletServerCore
import TestSupport
import Testing
import martlet

/// A configuration file means what it means to etcd 3.7.
@Suite(.needsOwnProcess) struct ConfigurationFileTests {
    private func configuration(_ text: String) throws -> ServerConfiguration {
        let result = try ConfigurationReader.read(
            arguments: ["--config-file=c.yml"], environment: [], readFile: { _ in text })
        guard case .serve(let configuration, _) = result else { throw ValueError("nothing to serve") }
        return configuration
    }

    private func refusal(_ text: String) -> String? {
        do { _ = try configuration(text) } catch Refusal.invalid(let words) { return words } catch {}
        return nil
    }

    @Test(arguments: [
        "x: &tls {client-cert-auth: true}\nclient-transport-security:\n  <<: *tls",
        "client-transport-security:\n  <<: {client-cert-auth: true}",
        "client-transport-security:\n  !!merge '<<': {client-cert-auth: true}",
        "x: &all {client-transport-security: {client-cert-auth: true}}\n<<: *all",
        "a: &a {client-cert-auth: true}\nb: &b {<<: *a}\nclient-transport-security: *b",
        "client-transport-security:\n  <<: [{client-cert-auth: true}, {client-cert-auth: false}]",
        "client-transport-security:\n  <<: {client-cert-auth: true}\n  <<: {auto-tls: false}",
        "client-transport-security:\n  <<: {client-cert-auth: false}\n  client-cert-auth: true",
        "client-transport-security:\n  client-cert-auth: false\n  <<: {client-cert-auth: true}",
        "Client-Transport-Security:\n  CLIENT-CERT-AUTH: yes",
        "client-transport-security: {client-cert-auth: true, Client-Cert-Auth: false}",
        "client-transport-security: {client-cert-auth: true}\nClient-Transport-Security: {auto-tls: false}",
        "client-transport-security: {client-cert-auth: true}\nclient-transport-security.client-cert-auth: false",
        "client-transport-security: {client-cert-auth: true}\n---\nclient-transport-security: {}",
        "k: &k client-cert-auth\nclient-transport-security:\n  *k : on",
        "\u{FEFF}client-transport-security:\r\n  client-cert-auth: !!bool 'true'\r\n",
    ])
    func clientCertificatesAreRequired(text: String) throws {
        #expect(try configuration(text).clientSecurity.clientCertAuth)
    }

    @Test func allowedNamesStayWhole() throws {
        let text = "peer-transport-security:\n  trusted-ca-file: ca\n  allowed-cn: ['Example, Inc.', '']"
        #expect(try configuration(text).peerSecurity.allowedCNs == ["Example, Inc.", ""])
    }

    @Test(
        arguments: [
            ("12", 12), ("+12", 12), ("-1", -1), ("0x10", 16), ("010", 8), ("0o10", 8), ("0b11", 3), ("09", 9),
            ("1_0__0_", 100), ("100.0", 100), ("8.589934592e+09", 8 << 30), ("1e3", 1000), ("!!int '7'", 7),
            ("1\nquota-backend-bytes: 2", 2), ("1\nquota-backend-bytes:", 0),
        ] as [(String, Int64)])
    func numbers(text: String, value: Int64) throws {
        #expect(try configuration("quota-backend-bytes: \(text)").quotaBackendBytes == value)
    }

    @Test func emptyValuesLeaveTheDefaults() throws {
        let keys = [
            "auto-compaction-retention", "initial-cluster-state", "log-level", "log-format", "listen-client-urls",
            "backend-bbolt-freelist-type", "feature-gates",
        ]
        let text = keys.map { "\($0): ''\n" }.joined() + "log-outputs: []\n---\n"
        #expect(try configuration(text) == configuration(""))
        #expect(refusal("tls-min-version: ''") == nil)
        var flags = try configuration("")
        flags.autoCompactionRetention = ""
        #expect(try flags.historyRetention == nil)
    }

    @Test(arguments: [
        ("quota-backend-bytes: 1.5", "\"quota-backend-bytes\" in configuration file c.yml should be int"),
        ("quota-backend-bytes: 1:30", "should be int"), ("quota-backend-bytes: '1'", "should be int"),
        ("quota-backend-bytes: 1e19", "invalid value"), ("pre-vote: 'yes'", "should be bool"),
        ("client-transport-security:\n- client-cert-auth: true", "c.yml should be a mapping of keys"),
        ("peer-transport-security: {allowed-cn: [{a: b}]}", "should be a list of texts"),
        ("a: 1\n<<: [1]", "c.yml: line 2: << takes a mapping"), ("a: &a [*a]", "line 1: an alias without an anchor"),
        ("a: 1\nb: \u{1}", "line 2: control characters"), (String(repeating: "[", count: 900), "line "),
    ])
    func refusals(text: String, words: String) {
        #expect(refusal(text)?.contains(words) == true, "\(refusal(text) ?? "accepted")")
    }

    /// Whatever byte is damaged: no trap, and no message that shows the password.
    @Test func damagedFilesKeepThePassword() {
        let text = Array("name: &n a\ndiscovery-config:\n  client:\n    auth: {password: hunter2}\nx: [*n]\n".utf8)
        let marks = Array("\t\n \"'{}[]*&!|>@%:,-#".utf8)
        var random = SeededGenerator(seed: 30)
        var refused = 0
        for _ in 0..<2000 {
            var damaged = text
            damaged.insert(marks[random.next(below: marks.count)], at: random.next(below: text.count))
            guard let words = refusal(String(decoding: damaged, as: UTF8.self)) else { continue }
            refused += 1
            #expect(!words.contains("hunter2"), "\(words)")
        }
        #expect(refused > 100)
    }

    @Test(arguments: [String.Encoding.utf8, .utf16LittleEndian, .utf16BigEndian])
    func encodingsThroughAPipe(encoding: String.Encoding) throws {
        let pipe = Pipe()
        try pipe.fileHandleForWriting.write(contentsOf: try #require("\u{FEFF}name: é".data(using: encoding)))
        try pipe.fileHandleForWriting.close()
        let text = try ConfigurationFile.read("/proc/self/fd/\(pipe.fileHandleForReading.fileDescriptor)")
        #expect(try configuration(text).name == "é")
    }
}
