internal import Base
internal import Crypto
internal import FoundationEssentials
package import Platform
internal import SwiftASN1
internal import X509

/// A certificate that a member creates for itself, to encrypt its traffic without a certificate authority:
/// `--auto-tls`, `--peer-auto-tls`.
package enum SelfSignedCertificate {
    /// Creates `cert.pem` and `key.pem` in a directory, unless both are there already.
    /// - Parameters:
    ///   - hosts: the names and addresses for which the certificate is valid.
    ///   - years: how long the certificate is valid from now, in years of 365 days.
    /// - Returns: the paths of the certificate and the key.
    /// - Throws: `DiskError` when the files cannot be written.
    package static func files(
        in directory: String, hosts: [String], years: Int, disk: any Disk, clock: any Clock, entropy: any Entropy
    ) throws -> (certificate: String, key: String) {
        let paths = (certificate: directory + "/cert.pem", key: directory + "/key.pem")
        if try disk.exists(paths.certificate), try disk.exists(paths.key) { return paths }
        try createDirectories(directory, disk)
        // Limit the validity, because the year of the expiry date must have four digits.
        let made = try make(
            hosts: hosts, years: min(years, 7_000), now: clock.unixMilliseconds() / 1000, entropy: entropy)
        try write(made.key, to: paths.key, disk)
        try write(made.certificate, to: paths.certificate, disk)
        return paths
    }

    private static func createDirectories(_ path: String, _ disk: any Disk) throws {
        if try disk.exists(path) { return }
        if let slash = path.lastIndex(of: "/"), slash != path.startIndex {
            try createDirectories(String(path[..<slash]), disk)
        }
        try disk.createDirectory(path)
    }

    private static func write(_ text: String, to path: String, _ disk: any Disk) throws {
        let file = try disk.open(path, .truncate)
        try file.write(Array(text.utf8).span.bytes, at: 0)
        try file.sync()
        try file.close()
    }

    /// Creates a new P-256 key and a self-signed certificate for it (RFC 5280 section 4.1), and returns both in PEM.
    /// - Parameter now: the start of the validity, in seconds since 1970.
    package static func make(
        hosts: [String], years: Int, now: Int64, entropy: any Entropy
    ) throws -> (certificate: String, key: String) {
        let key = P256.Signing.PrivateKey()
        var serial: [UInt8] = []
        for _ in 0..<2 { serial += entropy.random().bigEndianBytes }
        // A serial number must be positive and not empty.
        serial[0] = serial[0] & 0x7F | 0x40
        let end = now + Int64(years) * 365 * 86_400
        let name = try X509.DistinguishedName { X509.OrganizationName("martlet") }
        let certificate = try X509.Certificate(
            version: .v3, serialNumber: X509.Certificate.SerialNumber(bytes: serial),
            publicKey: X509.Certificate.PublicKey(key.publicKey),
            notValidBefore: Date(timeIntervalSince1970: Double(now)),
            notValidAfter: Date(timeIntervalSince1970: Double(end)), issuer: name, subject: name,
            signatureAlgorithm: .ecdsaWithSHA256, extensions: extensions(for: hosts),
            issuerPrivateKey: X509.Certificate.PrivateKey(key))
        return (try certificate.serializeAsPEM().pemString + "\n", key.pemRepresentation + "\n")
    }

    private static func extensions(for hosts: [String]) throws -> X509.Certificate.Extensions {
        // A certificate can hold only ASCII names, but the path of a Unix socket may have any character.
        let names: [X509.GeneralName] = hosts.filter { $0.allSatisfy(\.isASCII) }.map { host in
            guard let address = packed(host) else { return .dnsName(host) }
            return .ipAddress(ASN1OctetString(contentBytes: address[...]))
        }
        // Leave out the key usage extension: unless it allowed signing certificates, the self-signature would not be
        // trusted. The extended key usage allows both servers and clients, because members are clients of each other.
        let usages: [X509.ExtendedKeyUsage.Usage] = [.serverAuth, .clientAuth]
        var extensions = try X509.Certificate.Extensions([
            X509.Certificate.Extension(X509.ExtendedKeyUsage(usages), critical: false),
            X509.Certificate.Extension(X509.BasicConstraints.notCertificateAuthority, critical: true),
        ])
        if !names.isEmpty {
            try extensions.append(X509.Certificate.Extension(X509.SubjectAlternativeNames(names), critical: false))
        }
        return extensions
    }

    /// Returns the bytes of an IP address, or nil if `host` is a name.
    private static func packed(_ host: String) -> [UInt8]? {
        guard let address = CertificateNames.address(host) else { return nil }
        let groups = address.split(separator: ".").compactMap { UInt8($0) }
        if groups.count == 4 { return groups }
        return IPv6Bytes.parse(address)
    }
}

/// Converts the text of an IPv6 address to its 16 bytes.
enum IPv6Bytes {
    /// - Parameter text: an address as the system prints it: groups in hexadecimal, with at most one run of zeros left
    ///   out.
    static func parse(_ text: String) -> [UInt8]? {
        let bare = text.prefix { $0 != "%" }
        var halves: [[UInt16]] = []
        for half in bare.split(separator: "::", maxSplits: 1, omittingEmptySubsequences: false) {
            let groups = half.split(separator: ":").map { UInt16($0, radix: 16) }
            guard !groups.contains(nil) else { return nil }
            halves.append(groups.compactMap { $0 })
        }
        let count = halves.reduce(0) { $0 + $1.count }
        guard count <= 8, halves.count == 2 || count == 8 else { return nil }
        var groups = halves[0]
        if halves.count == 2 { groups += Array(repeating: 0, count: 8 - count) + halves[1] }
        return groups.flatMap { [UInt8($0 >> 8), UInt8(truncatingIfNeeded: $0)] }
    }
}
