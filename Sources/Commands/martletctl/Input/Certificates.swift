internal import FoundationEssentials
internal import Logging
internal import MartletClient
internal import MartletPlatformLinux
internal import MartletTLS

/// TLS by Go's rules, as in the server: runbooks trust an intermediate authority, or the server's own certificate.
func goHandshake(_ files: EtcdClient.TLS, offering protocols: [String]) throws -> Handshake {
    var settings: TLSSettings = TLSSettings()
    (settings.certificateFile, settings.keyFile) = (files.certificateFile ?? "", files.keyFile ?? "")
    settings.trustedCAFile = files.trustedAuthoritiesFile ?? ""
    settings.trustsAllServers = files.unsafeSkipsVerification
    let tls: ClientTLS = try ClientTLS(
        settings, offering: protocols, disk: LinuxDisk(),
        system: SystemAuthorities(disk: LinuxDisk(), environment: ProcessInfo.processInfo.environment),
        logger: Logger(label: "martletctl") { StreamLogHandler.standardError(label: $0) })
    return { try tls.install(on: $0, host: $1) }
}
