import Foundation

/// A certificate authority for one test, created with `openssl` in a directory of the test.
package struct TestAuthority: Sendable {
    /// PEM files of a certificate and its key.
    package struct KeyPair: Sendable {
        package var certificate: String
        package var key: String

        package init(certificate: String, key: String) {
            self.certificate = certificate
            self.key = key
        }
    }

    package struct Failed: Error, CustomStringConvertible {
        package var description: String
    }

    private let directory: String
    package let name: String
    /// The files appended to each issued certificate: the intermediate certificates up to, but not including, the root.
    private var chain: [String] = []
    /// PEM file of the authority's own certificate.
    package var certificate: String { "\(directory)/\(name).pem" }

    private init(directory: String, name: String) {
        self.directory = directory
        self.name = name
    }

    /// - Returns: nil if `openssl` is missing; the test is skipped then.
    package static func make(
        in directory: String, name: String = "authority", for purpose: String
    ) async throws -> TestAuthority? {
        guard FileManager.default.isExecutableFile(atPath: program) else {
            Skip.test("\(purpose) (no openssl; get it with `apt-get install openssl`)")
            return nil
        }
        let authority = TestAuthority(directory: directory, name: name)
        try await authority.run([
            "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "99", "-subj",
            "/CN=\(name)", "-keyout", "\(directory)/\(name).key", "-out", authority.certificate,
        ])
        return authority
    }

    /// Creates another certificate for this authority's key, under the same or another name, in another directory.
    package func renewed(in directory: String, name: String) async throws -> TestAuthority {
        let other = TestAuthority(directory: directory, name: name)
        let key = "\(directory)/\(name).key"
        try FileManager.default.copyItem(atPath: "\(self.directory)/\(self.name).key", toPath: key)
        try await run(["req", "-x509", "-key", key, "-days", "199", "-subj", "/CN=\(name)", "-out", other.certificate])
        return other
    }

    /// A certificate for servers and clients.
    /// - Parameters:
    ///   - file: the name of its files.
    ///   - names: in openssl's notation: `IP:127.0.0.1`, `DNS:localhost`; empty for none.
    ///   - days: validity from now; negative for an expired certificate.
    ///   - key: a curve such as `P-521`, or openssl's name of another algorithm: `ed25519`, `rsa:2048`.
    ///   - serial: the serial number, or nil for a random one.
    package func issue(
        _ file: String, commonName: String, names: [String] = ["IP:127.0.0.1", "DNS:localhost"], days: Int = 1,
        key: String = "P-256", serial: UInt64? = nil
    ) async throws -> KeyPair {
        let pair = KeyPair(certificate: "\(directory)/\(file).pem", key: "\(directory)/\(file).key")
        let (request, extensions) = ("\(directory)/\(file).csr", "\(directory)/\(file).ext")
        let algorithm = key.hasPrefix("P-") ? ["ec", "-pkeyopt", "ec_paramgen_curve:\(key)"] : [key]
        try await run(
            ["req", "-newkey"] + algorithm + [
                "-nodes", "-subj", "/CN=\(commonName)", "-keyout", pair.key, "-out", request,
            ])
        var lines = "extendedKeyUsage=serverAuth,clientAuth\n"
        if !names.isEmpty { lines += "subjectAltName=\(names.joined(separator: ","))\n" }
        try Data(lines.utf8).write(to: URL(fileURLWithPath: extensions))
        try await sign(request, extensions, days: days, serial: serial, as: pair.certificate)
        let files = try ([pair.certificate] + chain).map { try Data(contentsOf: URL(fileURLWithPath: $0)) }
        try Data(files.joined()).write(to: URL(fileURLWithPath: pair.certificate))
        return pair
    }

    /// Creates an intermediate authority. The certificates that it issues are followed by its own.
    package func intermediate(_ name: String) async throws -> TestAuthority {
        var other = TestAuthority(directory: directory, name: name)
        let (request, extensions) = ("\(directory)/\(name).csr", "\(directory)/\(name).ext")
        try await run([
            "req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=\(name)", "-keyout",
            "\(directory)/\(name).key", "-out", request,
        ])
        try Data("basicConstraints=critical,CA:TRUE\nkeyUsage=critical,keyCertSign,cRLSign\n".utf8)
            .write(to: URL(fileURLWithPath: extensions))
        try await sign(request, extensions, days: 1, as: other.certificate)
        other.chain = [other.certificate] + chain
        return other
    }

    /// The serial number is random, unless one is given.
    private func sign(
        _ request: String, _ extensions: String, days: Int, serial: UInt64? = nil, as path: String
    ) async throws {
        try await run([
            "x509", "-req", "-in", request, "-CA", certificate, "-CAkey", "\(directory)/\(name).key", "-set_serial",
            String(serial ?? .random(in: 1...0xFFFF_FFFF)), "-days", String(days), "-extfile", extensions, "-out", path,
        ])
    }

    /// A revocation list.
    /// - Parameters:
    ///   - isPEM: else DER.
    ///   - namesKey: whether the list has the identifier of the authority's key.
    package func revoke(_ pairs: [KeyPair], file: String, isPEM: Bool = true, namesKey: Bool = false) async throws
        -> String
    {
        var index = ""
        for pair in pairs {
            let text = try await run(["x509", "-in", pair.certificate, "-noout", "-serial"])
            let serial = text.split(separator: "=").last.map(String.init) ?? ""
            let number = serial.trimmingCharacters(in: .whitespacesAndNewlines)
            index += "R\t491231235959Z\t200101000000Z\t\(number)\tunknown\t/CN=revoked\n"
        }
        let (settings, database) = ("\(directory)/\(file).cnf", "\(directory)/\(file).index")
        let path = "\(directory)/\(file)"
        try Data(index.utf8).write(to: URL(fileURLWithPath: database))
        var lines = "[ca]\ndefault_ca=d\n[d]\ndatabase=\(database)\ndefault_md=sha256\ndefault_crl_days=1\n"
        if namesKey { lines += "crl_extensions=e\n[e]\nauthorityKeyIdentifier=keyid:always\n" }
        try Data(lines.utf8).write(to: URL(fileURLWithPath: settings))
        try await run([
            "ca", "-gencrl", "-config", settings, "-keyfile", "\(directory)/\(name).key", "-cert", certificate, "-out",
            path,
        ])
        if !isPEM { try await run(["crl", "-in", path, "-outform", "DER", "-out", path]) }
        return path
    }

    private static let program = "/usr/bin/openssl"

    @discardableResult private func run(_ arguments: [String]) async throws -> String {
        let result = try await Subprocess.run(Self.program, arguments, timeout: .seconds(30))
        guard result.status == 0 else {
            throw Failed(description: "openssl \(arguments.joined(separator: " ")): \(result.errorText)")
        }
        return result.text
    }
}

/// The certificates for TLS on both ports of a server under test, and for its clients.
package struct TestSecurity: Sendable {
    package var authority: String
    /// The server's certificate.
    package var server: TestAuthority.KeyPair
    /// The client certificate.
    package var client: TestAuthority.KeyPair

    package init(authority: String, server: TestAuthority.KeyPair, client: TestAuthority.KeyPair) {
        self.authority = authority
        self.server = server
        self.client = client
    }

    /// The arguments for mutual TLS.
    var serverArguments: [String] {
        [
            "--cert-file", server.certificate, "--key-file", server.key, "--trusted-ca-file", authority,
            "--client-cert-auth", "--peer-cert-file", server.certificate, "--peer-key-file", server.key,
            "--peer-trusted-ca-file", authority, "--peer-client-cert-auth",
        ]
    }

    /// The arguments for etcdctl.
    package var clientArguments: [String] {
        ["--cacert", authority, "--cert", client.certificate, "--key", client.key]
    }
}
