internal import Base
internal import SwiftASN1

/// Splits a file into its certificate revocation lists. The lists may be DER or PEM in any order, with plain text and
/// PEM certificates between them. Anything else is an error, because it may be the remains of a damaged list.
struct RevocationFile {
    private static let begin: [UInt8] = Array("-----BEGIN ".utf8)
    private static let end: [UInt8] = Array("-----END ".utf8)
    private static let dashes: [UInt8] = Array("-----".utf8)
    /// The first line that `openssl crl -text` prints.
    private static let heading: [UInt8] = Array("Certificate Revocation List (CRL)".utf8)
    /// A run of this many Base64 characters that starts like a DER sequence is treated as encoded data, not as plain
    /// text.
    private static let base64Line: Int = 60

    private var rest: ArraySlice<UInt8>
    private var lists: [DERTree] = []

    /// Returns the revocation lists in a file's bytes, and throws if there is none. O(bytes).
    static func lists(in bytes: [UInt8]) throws -> [DERTree] {
        var file = RevocationFile(rest: bytes[...])
        try file.read()
        return file.lists
    }

    private mutating func read() throws {
        var isAnnounced = false
        while let byte = rest.first {
            if let list = try takeDER() {
                lists.append(list)
                isAnnounced = false
                if rest == [0x30] { throw failure("a list that is cut short") }
            } else if rest.starts(with: Self.begin) {
                guard let list = try takePEM() else { continue }
                lists.append(list)
                isAnnounced = false
            } else {
                guard byte >= 0x20 || Self.isSpace(byte), !rest.starts(with: Self.end) else {
                    throw failure("a list that is damaged or cut short")
                }
                if rest.starts(with: Self.heading), exchange(&isAnnounced, with: true) {
                    throw failure("the text of a list without the list")
                }
                if byte == UInt8(ascii: "M"),
                    rest.prefix(Self.base64Line).count(where: Self.isBase64) == Self.base64Line
                {
                    throw failure("Base64 without the lines BEGIN and END X509 CRL")
                }
                if rest.count > 1, Self.begin.starts(with: rest) { throw failure("a list that is cut short") }
                rest.removeFirst()
            }
        }
        if isAnnounced { throw failure("the text of a list without the list") }
        if lists.isEmpty { throw RevocationList.Malformed(description: "it holds no list") }
    }

    /// Consumes and returns the DER revocation list at the current position, or returns nil if there is none. A list is
    /// recognized by two nested DER sequences and an object identifier. The digits of a printed serial number can look
    /// like the sequences, but contain no object identifier.
    private mutating func takeDER() throws -> DERTree? {
        guard rest.first == 0x30, let first = rest.dropFirst().first else { return nil }
        let lengthBytes: Int = first < 0x80 ? 0 : Int(first & 0x7F)
        guard lengthBytes <= 4 else { return nil }
        let body: ArraySlice<UInt8> = rest.dropFirst(2 + lengthBytes)
        if lengthBytes > 0, body.isEmpty { throw failure("a list that is cut short") }
        let length: Int =
            lengthBytes == 0 ? Int(first) : rest.dropFirst(2).prefix(lengthBytes).reduce(0) { $0 << 8 | Int($1) }
        if body.first == 0x30, length <= body.count, body.prefix(length).contains(0x06),
            let list = try? DERTree(rest[..<(body.startIndex + length)])
        {
            rest = body.dropFirst(length)
            return list
        }
        // Such bytes must be damaged DER and not text. DER's sequence tag is also the character `0`, but in UTF-8 no
        // byte from 0x80 to 0x84 can follow that character.
        if first >= 0x80 { throw failure("a list that is damaged or cut short") }
        return nil
    }

    /// Consumes the PEM block at the current position, and returns its content, or nil if the block is a certificate.
    private mutating func takePEM() throws -> DERTree? {
        let label: ArraySlice<UInt8> = rest.dropFirst(Self.begin.count).prefix { $0 != Self.dashes[0] }
        guard rest[label.endIndex...].starts(with: Self.dashes) else { throw failure("a block that is cut short") }
        let body: ArraySlice<UInt8> = rest[(label.endIndex + Self.dashes.count)...].prefix { $0 != Self.dashes[0] }
        let last: [UInt8] = Self.end + label + Self.dashes
        guard rest[body.endIndex...].starts(with: last) else { throw failure("a block that is cut short") }
        guard let block = Base64.decodeWholeGroups(body.filter { !Self.isSpace($0) }).flatMap({ try? DERTree($0) })
        else { throw failure("a block that is damaged") }
        rest = rest[(body.endIndex + last.count)...]
        // A revocation list may be mislabelled as a certificate. It is recognized by a time among its top-level fields,
        // which a certificate does not have.
        let hasTime: Bool =
            block.children.first?.children.contains { [.utcTime, .generalizedTime].contains($0.identifier) } ?? false
        return hasTime || !label.elementsEqual("CERTIFICATE".utf8) ? block : nil
    }

    private static func isBase64(_ byte: UInt8) -> Bool {
        (0x61...0x7A).contains(byte | 0x20) || (0x2F...0x39).contains(byte) || byte == 0x2B
    }

    private static func isSpace(_ byte: UInt8) -> Bool { " \t\r\n".utf8.contains(byte) }

    private func failure(_ found: String) -> RevocationList.Malformed {
        RevocationList.Malformed(description: "near byte \(rest.startIndex) it holds \(found)")
    }
}
