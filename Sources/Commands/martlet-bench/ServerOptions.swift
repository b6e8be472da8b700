internal import ArgumentParser
internal import Logging
internal import MartletHTTP2
internal import MartletPlatformLinux
internal import MartletTLS
internal import NIOCore

/// The server under load and the connection settings.
struct ServerOptions: ParsableArguments {
    @Option(help: "Address of the server's client port.")
    var endpoint = "127.0.0.1:2379"

    @Option(help: "PEM file with the certificate authorities of the servers; enables TLS.")
    var cacert = ""

    @Option(help: "PEM file of a client certificate.")
    var cert = ""

    @Option(help: "PEM file of its key.")
    var key = ""

    var host: String { String(endpoint.prefix(upTo: endpoint.lastIndex(of: ":") ?? endpoint.endIndex)) }

    var port: Int { endpoint.split(separator: ":").last.flatMap { Int($0) } ?? 0 }

    /// Adds the TLS handlers to a new channel; nil without TLS.
    func secure() throws -> (@Sendable (any Channel) throws -> Void)? {
        guard !cacert.isEmpty else { return nil }
        var settings = TLSSettings()
        settings.trustedCAFile = cacert
        settings.certificateFile = cert
        settings.keyFile = key
        let tls = try ClientTLS(
            settings, offering: ["h2"], disk: LinuxDisk(), logger: Logger(label: "martlet-bench"))
        let host = host
        return { try tls.install(on: $0, host: host) }
    }

    /// Returns the configuration for new client connections, with TLS if it is enabled.
    func client() throws -> ClientConfiguration {
        var configuration = ClientConfiguration()
        configuration.secure = try secure()
        return configuration
    }

    func validate() throws {
        guard (1...65535).contains(port), !host.isEmpty else {
            throw ValidationError("--endpoint must be host:port, got \(endpoint)")
        }
        guard cert.isEmpty == key.isEmpty, cert.isEmpty || !cacert.isEmpty else {
            throw ValidationError("--cert and --key go together, and with --cacert")
        }
    }
}
