internal import Base
internal import FoundationEssentials
internal import Logging
internal import MartletClientAPI
internal import MartletPlatformLinux
internal import Platform

extension Authentication {
    private static let passwordCosts: ClosedRange<UInt64> = 4...31
    private static let keyBytes: Int = 1 << 20

    /// The authentication settings from the flags.
    /// - Throws: if a key cannot be read or does not fit the signing method.
    init(_ configuration: ServerConfiguration, logger: Logger) throws {
        self.init(passwords: LinuxPasswords())
        takesCertificateNames = configuration.clientSecurity.clientCertAuth
        if Self.passwordCosts.contains(configuration.bcryptCost) {
            passwordCost = Int(configuration.bcryptCost)
        } else {
            logger.warning(
                "use default bcrypt cost instead of the invalid given cost",
                metadata: ["given-cost": "\(configuration.bcryptCost)", "default-cost": "\(passwordCost)"])
        }
        switch try configuration.tokenOptions {
        case .simple:
            logger.warning("simple token is not cryptographically signed")
        case .signed(let method, let privateKey, let publicKey, let timeToLive, let unknown):
            if !unknown.isEmpty { logger.warning("unknown JWT options", metadata: ["keys": "\(unknown)"]) }
            func read(_ path: String) throws -> Data? {
                guard !path.isEmpty else { return nil }
                let bytes: [UInt8] = try LinuxDisk().contents(of: path, limit: Self.keyBytes + 1)
                guard bytes.count <= Self.keyBytes else { throw ValueError("\(path) is too long for a key") }
                return Data(bytes)
            }
            do {
                tokens = .signed(
                    try SignedTokens(
                        method: method, privateKey: read(privateKey), publicKey: read(publicKey),
                        timeToLive: timeToLive))
            } catch {
                throw ValueError("--auth-token: \(error)")
            }
        }
    }
}
