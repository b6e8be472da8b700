package import Logging
@_exported public import MartletTLSCore
package import Platform

extension ClientTLS {
    /// - Parameter listener: the TLS server whose revocation list also applies to the servers that this client dials. A
    ///   member with a revoked certificate must be kept out of the cluster, whichever side opens the connection. That
    ///   listener also closes this client's connections when their authority leaves the client's CA file.
    package convenience init(
        _ settings: TLSSettings, offering protocols: [String] = [], disk: any Disk,
        system: SystemAuthorities? = nil, revokingAs listener: ServerTLS? = nil, logger: Logger,
        willPresent: (@Sendable (CertificateNames) -> Void)? = nil,
        now: @escaping @Sendable () -> Int = certificateTime
    ) throws(TLSSetupError) {
        try self.init(
            settings, offering: protocols, files: TLSFileSource(disk), system: system,
            revoked: listener?.check?.revoked,
            logger: logger, willPresent: willPresent, now: now)
    }
}

extension SystemAuthorities {
    package convenience init(disk: any Disk, environment: [String: String] = [:]) {
        self.init(files: TLSFileSource(disk), environment: environment)
    }
}
