internal import Base
internal import NIOCore
package import NIOSSL
internal import SwiftASN1

/// The common name and the alternative names of a certificate (RFC 5280 sections 4.1.2.6 and 4.2.1.6), for matching it
/// against hosts and users.
package struct CertificateNames: Equatable, Sendable {
    /// The subject's common name, or empty if it has none. If there are several, this is the last one, as in Go.
    package var commonName = ""
    package var dnsNames: [String] = []
    /// The IP addresses in the certificate, in the canonical form that ``address(_:)`` returns.
    package var addresses: [String] = []

    private static let alternativeName: ASN1ObjectIdentifier = "2.5.29.17"
    private static let dnsNameTag: UInt = 2
    private static let addressTag: UInt = 7

    package init(commonName: String = "", dnsNames: [String] = [], addresses: [String] = []) {
        self.commonName = commonName
        self.dnsNames = dnsNames
        self.addresses = addresses
    }

    /// Reads the names of the first certificate in a PEM file. Returns nil if the path is empty.
    package init?(file: String) throws {
        guard !file.isEmpty, let first = try NIOSSLCertificate.all(inFile: file).first else { return nil }
        try self.init(first)
    }

    package init(_ certificate: NIOSSLCertificate) throws {
        commonName = certificate.subjectName.last { $0.type == .commonName }?.value ?? ""
        let body: DERTree? = try DERTree(certificate.toDERBytes()).children.first
        if let names = try body?.extensionValue(Self.alternativeName) { read(names) }
    }

    private mutating func read(_ names: DERTree) {
        let dnsName = ASN1Identifier(tagWithNumber: Self.dnsNameTag, tagClass: .contextSpecific)
        let address = ASN1Identifier(tagWithNumber: Self.addressTag, tagClass: .contextSpecific)
        for name in names.children {
            if name.identifier == dnsName {
                dnsNames.append(String(decoding: name.bytes, as: UTF8.self))
            } else if name.identifier == address {
                let packed = try? SocketAddress(packedIPAddress: ByteBuffer(bytes: name.bytes), port: 0)
                if let text = Self.canonical(packed) { addresses.append(text) }
            }
        }
    }

    /// Returns whether the certificate is valid for a host, given by name or by address. An address must be among
    /// `addresses`. A name must equal one of `dnsNames`, or match one whose first label is `*`.
    package func match(_ host: String) -> Bool {
        if let address = Self.address(host) { return addresses.contains(address) }
        let name = Self.labels(host)
        guard !name.isEmpty else { return false }
        return dnsNames.contains { pattern in
            let pattern = Self.labels(pattern)
            guard pattern.count == name.count, pattern.dropFirst() == name.dropFirst() else { return false }
            return pattern[0] == name[0] || (pattern[0] == "*" && name.count > 1)
        }
    }

    /// Returns whether the certificate is valid for the host of one of these URLs.
    package func match(oneOf urls: some Sequence<String>) -> Bool {
        urls.contains { text in
            guard let url = try? ServerURL(text), !url.isUnixSocket else { return false }
            // A certificate cannot name the zone of an IPv6 address.
            return match(String(url.host.prefix { $0 != "%" }))
        }
    }

    /// Splits a DNS name into lowercase labels, ignoring a final dot. Returns no labels for a name that is not ASCII,
    /// because case folding could turn its letters into ASCII ones.
    private static func labels(_ name: String) -> [Substring] {
        guard name.utf8.allSatisfy({ $0 < 0x80 }) else { return [] }
        let name = name.lowercased()
        let trimmed = name.hasSuffix(".") ? name.dropLast() : name[...]
        let labels = trimmed.split(separator: ".", omittingEmptySubsequences: false)
        return labels.contains { $0.isEmpty } ? [] : labels
    }

    /// Returns an IP address in its canonical form, or nil if `text` is a name. An IPv4 address mapped to IPv6 becomes
    /// IPv4.
    package static func address(_ text: String) -> String? {
        let bare = text.hasPrefix("[") && text.hasSuffix("]") ? String(text.dropFirst().dropLast()) : text
        return canonical(try? SocketAddress(ipAddress: bare, port: 0))
    }

    private static func canonical(_ address: SocketAddress?) -> String? {
        let mapped = "::ffff:"
        guard let text = address?.ipAddress else { return nil }
        return text.hasPrefix(mapped) && text.contains(".") ? String(text.dropFirst(mapped.count)) : text
    }
}

extension NIOSSLCertificate {
    /// Returns the certificates in a PEM file. The path may also name a pipe, even one that has been read before.
    package static func all(inFile path: String) throws -> [NIOSSLCertificate] {
        try fromPEMBytes(TLSFileSource.system.read(path, TLSLimits.fileBytes))
    }
}
