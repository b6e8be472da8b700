internal import SwiftASN1

/// The serial numbers in a file of certificate revocation lists (RFC 5280 section 5). As in etcd, a certificate is
/// revoked if its serial number is listed, whoever issued the list.
package struct RevocationList: Equatable {
    /// The revoked serial numbers, big-endian and without leading zeros.
    private var serials: Set<[UInt8]> = []

    /// - Parameter bytes: one or more lists in DER or PEM; see ``RevocationFile``.
    /// - Throws: if the bytes contain a damaged list, or anything that might be the remains of one.
    package init(_ bytes: [UInt8]) throws {
        for list in try RevocationFile.lists(in: bytes) { try add(list) }
    }

    /// Adds the serial numbers of one revocation list. Every field is checked, so that a certificate or a signing
    /// request is not mistaken for an empty list.
    private mutating func add(_ list: DERTree) throws {
        let parts: [DERTree] = list.children
        guard parts.map(\.identifier) == [.sequence, .sequence, .bitString] else { throw Malformed() }
        var fields: ArraySlice<DERTree> = parts[0].children[...]
        func take(_ identifiers: ASN1Identifier...) -> DERTree? {
            fields.first.map { identifiers.contains($0.identifier) } == true ? fields.removeFirst() : nil
        }
        // A revocation list starts with an optional version, the signature algorithm, the issuer, the time
        // `thisUpdate`, and an optional `nextUpdate`.
        _ = take(.integer)
        guard take(.sequence) != nil, take(.sequence) != nil, take(.utcTime, .generalizedTime) != nil else {
            throw Malformed()
        }
        _ = take(.utcTime, .generalizedTime)
        for entry in take(.sequence)?.children ?? [] {
            guard let serial = entry.children.first, serial.identifier == .integer else { throw Malformed() }
            serials.insert(Self.canonical(Self.magnitude(serial.bytes)))
        }
        _ = take(ASN1Identifier(tagWithNumber: 0, tagClass: .contextSpecific))
        guard fields.isEmpty else { throw Malformed() }
    }

    package var count: Int { serials.count }

    /// Returns whether the big-endian serial number is revoked.
    package func contains(serial: some Sequence<UInt8>) -> Bool { serials.contains(Self.canonical(serial)) }

    /// Returns the absolute value of a DER integer, because NIOSSL gives a certificate's serial number without its
    /// sign.
    private static func magnitude(_ integer: ArraySlice<UInt8>) -> [UInt8] {
        guard let first = integer.first, first >= 0x80, let last = integer.lastIndex(where: { $0 != 0 }) else {
            return Array(integer)
        }
        return integer[..<last].map { ~$0 } + [0 &- integer[last]] + integer[(last + 1)...]
    }

    private static func canonical(_ serial: some Sequence<UInt8>) -> [UInt8] { Array(serial.drop { $0 == 0 }) }

    struct Malformed: Error, CustomStringConvertible {
        var description: String = "it holds other DER than a revocation list"
    }
}
