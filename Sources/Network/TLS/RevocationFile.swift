internal import Base

/// Splits a file into its revocation lists: DER and PEM in any order, with text and certificates in PEM between them.
/// Anything else is an error, since it may be what is left of a list.
struct RevocationFile {
    private static let begin: [UInt8] = Array("-----BEGIN ".utf8)
    private static let end: [UInt8] = Array("-----END ".utf8)
    private static let dashes: [UInt8] = Array("-----".utf8)
    /// The first line of `openssl crl -text`.
    private static let heading: [UInt8] = Array("Certificate Revocation List (CRL)".utf8)

    private var rest: ArraySlice<UInt8>
    private var lists: [DERTree] = []

    /// - Returns: at least one. O(bytes).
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
            } else if rest.starts(with: Self.begin) {
                guard let list = try takePEM() else { continue }
                lists.append(list)
                isAnnounced = false
            } else {
                guard byte >= 0x20 || Self.isSpace(byte), !rest.starts(with: Self.end) else {
                    throw failure("a list that is damaged or cut short")
                }
                if rest.starts(with: Self.heading) { isAnnounced = true }
                if rest.count > 1, Self.begin.starts(with: rest) { throw failure("a list that is cut short") }
                rest.removeFirst()
            }
        }
        if isAnnounced { throw failure("the text of a list without the list") }
        if lists.isEmpty { throw RevocationList.Malformed(description: "it holds no list") }
    }

    /// A list begins with two sequences. Its object identifiers have control characters, which text has not.
    private mutating func takeDER() throws -> DERTree? {
        guard rest.first == 0x30, let first = rest.dropFirst().first else { return nil }
        let lengthBytes: Int = first < 0x80 ? 0 : Int(first & 0x7F)
        guard lengthBytes <= 4 else { return nil }
        let body: ArraySlice<UInt8> = rest.dropFirst(2 + lengthBytes)
        if lengthBytes > 0, body.isEmpty { throw failure("a list that is cut short") }
        let length: Int =
            lengthBytes == 0 ? Int(first) : rest.dropFirst(2).prefix(lengthBytes).reduce(0) { $0 << 8 | Int($1) }
        if body.first == 0x30, length <= body.count, let list = try? DERTree(rest[..<(body.startIndex + length)]) {
            rest = body.dropFirst(length)
            return list
        }
        // In UTF-8 no byte from 0x80 to 0x84 follows a digit.
        if first >= 0x80 { throw failure("a list that is damaged or cut short") }
        return nil
    }

    /// - Returns: nil for a certificate.
    private mutating func takePEM() throws -> DERTree? {
        let label: ArraySlice<UInt8> = rest.dropFirst(Self.begin.count).prefix { $0 != Self.dashes[0] }
        guard rest[label.endIndex...].starts(with: Self.dashes) else { throw failure("a block that is cut short") }
        let body: ArraySlice<UInt8> = rest[(label.endIndex + Self.dashes.count)...].prefix { $0 != Self.dashes[0] }
        let last: [UInt8] = Self.end + label + Self.dashes
        guard rest[body.endIndex...].starts(with: last) else { throw failure("a block that is cut short") }
        var list: DERTree?
        if !label.elementsEqual("CERTIFICATE".utf8) {
            guard label.elementsEqual("X509 CRL".utf8) else { throw failure("a block that is no X509 CRL") }
            list = Base64.decodeWholeGroups(body.filter { !Self.isSpace($0) }).flatMap { try? DERTree($0) }
            guard list != nil else { throw failure("a list that is damaged") }
        }
        rest = rest[(body.endIndex + last.count)...]
        return list
    }

    private static func isSpace(_ byte: UInt8) -> Bool { " \t\r\n".utf8.contains(byte) }

    private func failure(_ found: String) -> RevocationList.Malformed {
        RevocationList.Malformed(description: "near byte \(rest.startIndex) it holds \(found)")
    }
}
