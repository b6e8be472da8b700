internal import SwiftASN1

/// A node of parsed DER whose children are accessed by position. It is used to read the few fields of certificates and
/// revocation lists that this module needs.
struct DERTree: Sendable {
    private let node: ASN1Node

    /// - Throws: `ASN1Error` when the bytes are not valid DER.
    init(_ bytes: some Sequence<UInt8>) throws { node = try DER.parse(Array(bytes)) }

    private init(_ node: ASN1Node) { self.node = node }

    var identifier: ASN1Identifier { node.identifier }

    var children: [DERTree] {
        guard case .constructed(let nodes) = node.content else { return [] }
        return nodes.map { DERTree($0) }
    }

    /// The content of a primitive node. It is empty for a constructed node.
    var bytes: ArraySlice<UInt8> {
        guard case .primitive(let bytes) = node.content else { return [] }
        return bytes
    }

    var encoded: ArraySlice<UInt8> { node.encodedBytes }

    var isObjectIdentifier: Bool { identifier == .objectIdentifier }

    func `is`(_ identifier: ASN1ObjectIdentifier) -> Bool {
        (try? ASN1ObjectIdentifier(derEncoded: node)) == identifier
    }

    /// Returns the value of the X.509 extension with this identifier. `self` must be the signed part of a certificate
    /// or of a revocation list.
    /// - Parameter field: the tag of the extensions, which is 3 in a certificate and 0 in a revocation list.
    func extensionValue(_ identifier: ASN1ObjectIdentifier, inField field: UInt = 3) throws -> DERTree? {
        // Each extension has an identifier, an optional critical flag, and the value.
        let extensions: [DERTree] = tagged(field)?.children.first?.children ?? []
        let found: DERTree? = extensions.first { $0.children.first?.is(identifier) == true }
        return try found?.children.last.map { try DERTree($0.bytes) }
    }

    /// Returns the key identifier in the extension `authorityKeyIdentifier`, or nil if there is none that can be read.
    func authorityKey(inField field: UInt) -> ArraySlice<UInt8>? {
        (try? extensionValue("2.5.29.35", inField: field))?.tagged(0)?.bytes
    }

    /// Returns the first child that has the context-specific tag `number`.
    func tagged(_ number: UInt) -> DERTree? {
        let identifier = ASN1Identifier(tagWithNumber: number, tagClass: .contextSpecific)
        return children.first { $0.identifier == identifier }
    }
}
