internal import SwiftASN1

/// An alternative name of a certificate (RFC 5280 section 4.2.1.6), of one of the kinds to which Go applies name
/// constraints.
struct GeneralName: Sendable, Equatable {
    enum Kind: UInt, Sendable {
        case email = 1
        case dns = 2
        case uri = 6
        case address = 7
    }

    let kind: Kind
    /// The name as lowercase text, or the bytes of an IP address. In a constraint, the address is followed by its mask.
    let bytes: [UInt8]

    init?(_ node: DERTree) {
        guard node.identifier.tagClass == .contextSpecific, let kind = Kind(rawValue: node.identifier.tagNumber) else {
            return nil
        }
        self.kind = kind
        bytes = node.bytes.map { kind != .address && (0x41...0x5a).contains($0) ? $0 | 0x20 : $0 }
    }
}

/// The name constraints of an authority (RFC 5280 section 4.2.1.10), which limit the names that it may sign
/// certificates for.
struct NameConstraints: Sendable {
    private static let dot: UInt8 = UInt8(ascii: ".")
    private static let at: UInt8 = UInt8(ascii: "@")

    private let permitted: [GeneralName]
    private let excluded: [GeneralName]
    let hasUnknownKind: Bool

    init(_ value: DERTree) {
        let subtrees: [[GeneralName?]] = [0, 1].map { tag in
            value.tagged(tag)?.children.map { $0.children.first.flatMap(GeneralName.init) } ?? []
        }
        permitted = subtrees[0].compactMap { $0 }
        excluded = subtrees[1].compactMap { $0 }
        hasUnknownKind = subtrees.contains { $0.contains(nil) }
    }

    var count: Int { permitted.count + excluded.count }

    func allow(_ name: GeneralName) -> Bool {
        let permitted: [GeneralName] = permitted.filter { $0.kind == name.kind }
        let excluded: [GeneralName] = excluded.filter { $0.kind == name.kind }
        if permitted.isEmpty, excluded.isEmpty { return true }
        guard let host = Self.host(of: name) else { return false }
        func matches(_ constraint: GeneralName) -> Bool {
            if name.kind == .address { return Self.isAddress(host, in: constraint.bytes) }
            if name.kind == .email, constraint.bytes.contains(Self.at) { return name.bytes == constraint.bytes }
            return Self.isHost(host, in: constraint.bytes)
        }
        // A wildcard such as `*.example.org` is refused if it covers an excluded name such as `a.example.org`.
        let coversExcluded: Bool =
            name.kind == .dns && host.starts(with: "*.".utf8)
            && excluded.contains { $0.bytes.drop { $0 != Self.dot } == host.dropFirst() }
        return !coversExcluded && !excluded.contains(where: matches)
            && (permitted.isEmpty || permitted.contains(where: matches))
    }

    /// Returns the host or address part of a name, or nil if constraints cannot be applied to the name.
    private static func host(of name: GeneralName) -> ArraySlice<UInt8>? {
        var host: ArraySlice<UInt8> = name.bytes[...]
        switch name.kind {
        // Compare an IPv4-mapped IPv6 address as the IPv4 address that it stands for.
        case .address: return host.starts(with: [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff]) ? host.dropFirst(12) : host
        case .dns: break
        case .email:
            guard let mark = host.lastIndex(of: at) else { return nil }
            host = host[(mark + 1)...]
        case .uri:
            guard let slashes = host.firstRange(of: "://".utf8) else { return nil }
            host = host[slashes.upperBound...].prefix { !"/?#".utf8.contains($0) }
            host = host[((host.lastIndex(of: at) ?? host.startIndex - 1) + 1)...].prefix { $0 != UInt8(ascii: ":") }
            guard host.first != UInt8(ascii: "["),
                CertificateNames.address(String(decoding: host, as: UTF8.self)) == nil
            else { return nil }
        }
        return host.split(separator: dot, omittingEmptySubsequences: false).contains(where: \.isEmpty) ? nil : host
    }

    /// Returns whether `host` is in `domain`. A domain contains itself and its subdomains; with a leading dot it
    /// contains only the subdomains.
    private static func isHost(_ host: ArraySlice<UInt8>, in domain: [UInt8]) -> Bool {
        let suffix: [UInt8] = domain.first == dot ? domain : [dot] + domain
        return domain.isEmpty || host.elementsEqual(domain) || host.suffix(suffix.count).elementsEqual(suffix)
    }

    private static func isAddress(_ address: ArraySlice<UInt8>, in network: [UInt8]) -> Bool {
        network.count == 2 * address.count
            && address.enumerated().allSatisfy { ($1 ^ network[$0]) & network[address.count + $0] == 0 }
    }
}
