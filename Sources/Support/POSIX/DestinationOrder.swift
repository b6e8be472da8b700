internal import CMartletResolv

#if canImport(Glibc)
    internal import Glibc
#else
    internal import Musl
#endif

/// Sorts the addresses of a host into the order in which they are dialled: RFC 6724 section 6, with the rules that Go
/// applies. glibc's own order follows RFC 3484, which prefers a unique local IPv6 address to IPv4.
package enum DestinationOrder {
    private struct Policy {
        let prefix: [UInt8]
        let bits: Int
        let precedence: Int
        let label: Int

        init(_ prefix: String, _ bits: Int, precedence: Int, label: Int) {
            self.prefix = SystemLookups.bytes(of: prefix) ?? []
            self.bits = bits
            self.precedence = precedence
            self.label = label
        }
    }

    /// The policy table of RFC 6724 section 2.1, longest prefix first. `otherPolicy` covers all other IPv6 addresses.
    private static let policies: [Policy] = [
        Policy("::1", 128, precedence: 50, label: 0), Policy("0.0.0.0", 0, precedence: 35, label: 4),
        Policy("::", 96, precedence: 1, label: 3), Policy("2001::", 32, precedence: 5, label: 5),
        Policy("2002::", 16, precedence: 30, label: 2), Policy("3ffe::", 16, precedence: 1, label: 12),
        Policy("fec0::", 10, precedence: 1, label: 11), Policy("fc00::", 7, precedence: 3, label: 13),
    ]
    private static let otherPolicy: Policy = Policy("::", 0, precedence: 40, label: 1)

    /// Sorts addresses into dialling order, using this machine's routes to find their source addresses.
    static func sorted(_ addresses: [String]) -> [String] {
        addresses.count < 2 ? addresses : sorted(addresses, source: source(for:))
    }

    /// Sorts addresses into dialling order. Addresses of equal rank keep their order.
    /// - Parameter source: returns the local address of a connection to a destination, or nil if there is no route.
    package static func sorted(_ addresses: [String], source: (String) -> String?) -> [String] {
        let ranks: [[Int]] = addresses.enumerated().map { rank(of: $1, from: source($1)) + [$0] }
        return zip(addresses, ranks).sorted { $0.1.lexicographicallyPrecedes($1.1) }.map(\.0)
    }

    /// Returns a destination's sort key: one number for each of RFC 6724's rules 1, 2, 5, 6, 8 and 9, where lower is
    /// preferred. Rule 9 is not applied to IPv4, where it would defeat a name server's round robin.
    private static func rank(of destination: String, from source: String?) -> [Int] {
        guard let to = SystemLookups.bytes(of: destination), let from = source.flatMap(SystemLookups.bytes(of:)) else {
            return [1]
        }
        return [
            0, scope(of: to) == scope(of: from) ? 0 : 1, policy(of: to).label == policy(of: from).label ? 0 : 1,
            -policy(of: to).precedence, scope(of: to), to.count == 4 ? 0 : -min(commonBits(to, from), 64),
        ]
    }

    private static func policy(of address: [UInt8]) -> Policy {
        policies.first { $0.prefix.count == address.count && commonBits($0.prefix, address) >= $0.bits } ?? otherPolicy
    }

    /// Returns the scope of an address, as RFC 6724 section 3.1 defines it.
    private static func scope(of address: [UInt8]) -> Int {
        let linkLocal = 2
        let siteLocal = 5
        let global = 14
        if address.count == 4 { return address[0] == 127 || address.starts(with: [169, 254]) ? linkLocal : global }
        switch (address[0], address[1] & 0xC0) {
        case (0xFF, _): return Int(address[1] & 0x0F)
        case (0xFE, 0x80): return linkLocal
        case (0xFE, 0xC0): return siteLocal
        default: return address == SystemLookups.bytes(of: "::1") ? linkLocal : global
        }
    }

    private static func commonBits(_ a: [UInt8], _ b: [UInt8]) -> Int {
        guard a.count == b.count else { return 0 }
        guard let first = a.indices.first(where: { a[$0] != b[$0] }) else { return 8 * a.count }
        return 8 * first + (a[first] ^ b[first]).leadingZeroBitCount
    }

    /// Returns the local address that the kernel would use to reach `destination`. It connects a UDP socket to find
    /// out, which sends no packet.
    static func source(for destination: String) -> String? {
        var hints: addrinfo = addrinfo()
        hints.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV
        hints.ai_socktype = martlet_datagram_socket
        // SAFETY: on success `list` stays valid until `freeaddrinfo`. `getsockname` overwrites the entry's address with
        // the socket's own, which has the same size.
        var list: UnsafeMutablePointer<addrinfo>?
        guard getaddrinfo(destination, "9", &hints, &list) == 0, var entry = list?.pointee else { return nil }
        defer { freeaddrinfo(list) }
        let descriptor: CInt = socket(entry.ai_family, entry.ai_socktype | martlet_close_on_exec, 0)
        guard descriptor >= 0 else { return nil }
        defer { close(descriptor) }
        guard connect(descriptor, entry.ai_addr, entry.ai_addrlen) == 0,
            getsockname(descriptor, entry.ai_addr, &entry.ai_addrlen) == 0
        else { return nil }
        return SystemLookups.text(of: entry, flags: NI_NUMERICHOST)
    }
}
