import Base
import MartletServerCore
import Testing
import martlet

/// A protection in or beside a configuration file takes effect, or stops the start.
@Suite struct IgnoredProtectionTests {
    private static let clients = "client-transport-security:\n  cert-file: c\n  key-file: k\n"
    private static let peers = "peer-transport-security:\n  cert-file: c\n  key-file: k\n"
    private static let authority = "  trusted-ca-file: ca\n"
    private static let demand = "  client-cert-auth: true\n" + authority

    private func read(
        _ text: String, _ flags: [String] = [], environment: [(name: String, value: String)] = []
    ) throws -> ServerConfiguration {
        let result = try ConfigurationReader.read(
            arguments: ["--config-file=c.yml"] + flags, environment: environment, readFile: { _ in text })
        guard case .serve(let configuration, _) = result else { throw ValueError("nothing to serve") }
        return configuration
    }

    private func refusal(_ body: () throws -> ServerConfiguration) -> String? {
        do { _ = try body() } catch Refusal.invalid(let words) { return words } catch {}
        return nil
    }

    @Test(arguments: [
        (clients + "client-cert-auth: true\n", 4), (clients + "  client_cert_auth: true\n", 4),
        (clients + "  clientCertAuth: 'true'\n", 4), (clients + "  client-cert-auht: true\n", 4),
        (clients + demand + clients, 4), (clients + "---\n" + clients + demand, 8),
        (clients + "  client-cert-auth: true\n  client-cert-auth: false\n", 4),
        (clients + demand + "  trusted-ca-file: other\n", 5),
        (clients + demand + peers + "client-cert-auth: true\n", 9), (clients + "  ca-file: ca\n", 4),
        ("client_transport_security:\n" + demand, 2), ("socket-options:\n  client-cert-auth: true\n", 2),
        (peers + "peer-cert-allowed-cn: [member]\n", 4), (peers + "  crl-file: list\n", 4),
        ("x: &unused {client-cert-auth: true}\n", 1), ("tls_min_version: TLS1.3\n", 1),
        ("client-transport-security: &t\n  client_cert_auth: true\npeer-transport-security: *t\n", 2),
        ("x: &t {client_cert_auth: true}\nclient-transport-security: {<<: *t}\n", 1),
        ("x: &t {client-cert-auth: true}\nclient_transport_security: *t\n", 1),
        ("client-transport-security: &t\n" + demand + "peer-transport-security: *t\n" + clients, 2),
        (clients + peers + demand + "client-cert-auth: true\n", 9), ("client-certs-auth: true\n", 1),
        ("ETCD_CLIENT_CERT_AUTH: true\n", 1), ("name: a\n---\ninitial-root-password-file: p\n", 3),
    ])
    func aSlipIsRefusedWithItsLine(text: String, line: Int) {
        #expect(refusal { try read(text) }?.contains("in line \(line) of configuration file c.yml") == true)
    }

    @Test(arguments: [
        clients + demand + "client-cert-auth: true\n", clients + demand + clients + demand, clients + demand + "---\n",
        clients + "client-cert-auth: false\ntrusted-ca-file: ''\n", clients + "  ca-file:\n  auto-tls: false\n",
        "x: &tls {trusted-ca-file: a}\nclient-transport-security: {<<: *tls, trusted-ca-file: b}\n",
        "enable-v2: false\nproxy-failure-wait: 5000\ndebug: true\nname: a\nname: b\n", "---\nname: a\n---\ncors: '*'\n",
    ])
    func whatIsHarmlessStarts(text: String) throws {
        #expect(refusal { try read(text) } == nil)
    }

    /// Each row has a file with a key that is ignored, and the lines without which that key would leave the member less
    /// protected than it asks for. The lines take the place of the `%`.
    @Test(
        arguments: [
            (peers + "%  peer-client-cert-auth: true\n", authority),
            (peers + "%peer-client-cert-auth: true\n", authority),
            (peers + "%  peer_client_cert_auth: 'true'\n", authority),
            (peers + "%  client-cert-auht: true\n", authority),
            (peers + "%  peer-ca-file: ca\n", authority),
            (peers + "%peer-ca-file: ca\n", authority),
            ("peer-transport-security:\n%  auto-tls: true\n  peer-cert-file: c\n", "  cert-file: c\n  key-file: k\n"),
            (clients + "%client-cert-auth: true\n", authority),
            (clients + "%  client-cert-auth: true\n  client-cert-auth: false\n", authority),
            (clients + "%  ca-file: another\n", authority),
            (clients + "%  ca: ca\n", authority),
            (clients + "%  certificate-authority: ca\n", authority),
            (clients + "  client-cert-auth: true\n%  certificate-authority: ca\n", authority),
            (clients + demand + peers + "%trusted-ca-file: ca\n", "  trusted-ca-file: peers\n"),
            (peers + authority + "%peer-cert-allowed-cn: [a, b]\n", "  allowed-cn: [a]\n"),
            (clients + "  tls-min-version: TLS1.3\n%", "tls-min-version: TLS1.3\n"),
        ] as [(String, String)])
    func anIgnoredKeyIsRefusedOnlyIfItsProtectionIsMissing(text: String, protection: String) {
        #expect(refusal { try read(text.replacing("%", with: protection)) } == nil)
        #expect(refusal { try read(text.replacing("%", with: "")) }?.contains("would be ignored") == true)
    }

    @Test(arguments: [
        "  peer-cert-file: c\n  peer-key-file: k\n", "  peer-auto-tls: true\n", "  tls-max-version: TLS1.3\n",
        "  self-signed-cert-validity: 10\n  log-level: info\n", "  tls-min-version: '1.2'\n", "  cors: http://page\n",
    ])
    func aKeyThatProtectsNothingMayBeInTheWrongSection(lines: String) {
        #expect(refusal { try read(Self.peers + lines) } == nil)
    }

    @Test(arguments: [
        "  alowed-cn: [a]\n", "  revoked: list\n", "  ca: another\n", "  peer-trusted-ca-file: another\n",
    ])
    func anAuthorityStandsInForNoOtherProtection(line: String) {
        #expect(refusal { try read(Self.peers + Self.authority + line) }?.contains("in line 5") == true)
    }

    @Test(arguments: [
        ("client", "", "  cert_file: c\n", "cert-file"), ("client", "", "  key_file: k\n", "key-file"),
        ("client", "cert-file: c\n", "", "cert-file"), ("peer", "peer-key-file: k\n", "", "key-file"),
        ("peer", "", "  peer-cert-file: c\n", "cert-file"), ("peer", "", "  certFile: c\n", "cert-file"),
    ])
    func autoTLSReplacesNoCertificate(port: String, before: String, inside: String, wanted: String) {
        let section: String = "\(port)-transport-security"
        let text: String = "\(before)\(section):\n  auto-tls: true\n\(inside)"
        #expect(refusal { try read(text) }?.contains("\"\(wanted)\" indented below one \"\(section)\"") == true)
        #expect(refusal { try read(text + "  cert-file: c\n  key-file: k\n") } == nil)
    }

    @Test func aKeyAfterASectionWithoutTLSIsNoneOfItsKeys() {
        let text = Self.clients + Self.demand + "peer-transport-security:\n  cert-file:\nclient-cert-auth: true\n"
        #expect(refusal { try read(text) } == nil)
    }

    /// The settings are only read, so nothing listens at this address.
    @Test func anAuthorityRequiresNoCertificatesWithoutTLS() {
        func file(_ scheme: String) -> String {
            "listen-peer-urls: \(scheme)://192.0.2.1:2380\n" + Self.peers + Self.authority
        }
        let key = "  peer-client-cert-auth: true\n"
        #expect(refusal { try read(file("https") + key) } == nil)
        #expect(refusal { try read(file("http") + key) }?.contains("in line 6") == true)
        #expect(refusal { try read(file("https"), ["--peer-client-cert-auth"]) } == nil)
        #expect(refusal { try read(file("http"), ["--peer-client-cert-auth"]) }?.contains("would be ignored") == true)
    }

    @Test func furtherOriginsAreNoProtectionUnlessAllAreAdmitted() {
        #expect(refusal { try read("", ["--cors=http://page"]) } == nil)
        #expect(refusal { try read("cors: '*'", ["--cors=http://page"]) }?.contains("would be ignored") == true)
    }

    @Test func whatEtcdsFilesCannotOrDoNotShowTakesEffect() throws {
        let text = Self.clients + Self.authority + "  allowed-cn: [app]\nclient-crl-file: list\n"
        let found = try read(text).clientSecurity
        #expect(found.allowedCNs == ["app"] && found.crlFile == "list")
    }

    @Test func besideTheFile() throws {
        #expect(try read("", ["--initial-root-password-file=p"]).initialRootPasswordFile == "p")
        let variable = [(name: "ETCD_INITIAL_ROOT_PASSWORD_FILE", value: "p")]
        #expect(try read("", environment: variable).initialRootPasswordFile == "p")
        #expect(refusal { try read(Self.clients, ["--client-cert-auth"]) }?.contains("would be ignored") == true)
        #expect(refusal { try read("", environment: [("ETCD_PEER_TRUSTED_CA_FILE", "ca")]) } != nil)
        #expect(refusal { try read(Self.clients + Self.demand, ["--client-cert-auth", "--trusted-ca-file=b"]) } == nil)
        #expect(refusal { try read(Self.clients + "  trusted-ca-file: ca\n", ["--client-cert-auth"]) } == nil)
        #expect(refusal { try read("", ["--client-cert-auth=false", "--name=a"]) } == nil)
    }
}
