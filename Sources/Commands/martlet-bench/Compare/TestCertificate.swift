internal import Foundation
internal import Logging
internal import MartletHTTP2
internal import MartletPlatformLinux
internal import MartletTLS

/// Generates with openssl a CA and one certificate signed by it, which all members and clients on 127.0.0.1 use.
struct TestCertificate {
    private let directory: String

    init(in directory: URL) async throws {
        self.directory = directory.path
        let request: [String] = ["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "7"]
        try await ExternalProgram.check(
            ["openssl"] + request + ["-keyout", path("ca.key"), "-out", path("ca.pem"), "-subj", "/CN=ca"])
        try await ExternalProgram.check(
            ["openssl"] + request + [
                "-keyout", path("key.pem"), "-out", path("cert.pem"), "-subj", "/CN=bench", "-CA", path("ca.pem"),
                "-CAkey", path("ca.key"), "-addext", "subjectAltName=IP:127.0.0.1", "-addext",
                "basicConstraints=CA:FALSE",
            ])
    }

    private func path(_ name: String) -> String { "\(directory)/\(name)" }

    /// The server flags that turn on mutual TLS for clients and for peers.
    var flags: [String] {
        ["--", "--peer-"].flatMap { prefix -> [String] in
            [
                "\(prefix)cert-file=\(path("cert.pem"))", "\(prefix)key-file=\(path("key.pem"))",
                "\(prefix)trusted-ca-file=\(path("ca.pem"))", "\(prefix)client-cert-auth",
            ]
        }
    }

    func client() throws -> ClientConfiguration {
        var settings: TLSSettings = TLSSettings()
        settings.trustedCAFile = path("ca.pem")
        settings.certificateFile = path("cert.pem")
        settings.keyFile = path("key.pem")
        let tls: ClientTLS = try ClientTLS(
            settings, offering: ["h2"], disk: LinuxDisk(), logger: Logger(label: "martlet-bench"))
        var configuration: ClientConfiguration = ClientConfiguration()
        configuration.secure = { try tls.install(on: $0, host: "127.0.0.1") }
        return configuration
    }
}
