/// Parses and formats a URL by the rules of Go's `net/url` (RFC 3986 with Go's exceptions), as in its newest release.
struct URLParts {
    /// The URL's scheme in lower case; empty if the URL has none.
    private(set) var scheme = ""
    /// The percent-decoded host, including the port and the brackets of an IPv6 address.
    private(set) var host: [UInt8] = []
    /// The percent-decoded path.
    private(set) var path: [UInt8] = []
    /// The whole URL as Go formats it.
    private(set) var text = ""

    private let original: String

    init(_ original: String) throws(ServerURLError) {
        self.original = original
        var rest = Array(original.utf8)[...]
        let fragment = Self.cut(&rest, at: "#")
        if rest.contains(where: { $0 < 0x20 || $0 == 0x7F }) {
            throw refused("net/url: invalid control character in URL")
        }
        try takeScheme(from: &rest)
        // Go does not parse the query here, and keeps a lone question mark.
        let query = rest.firstIndex(of: UInt8(ascii: "?")).map { rest[$0...] } ?? []
        rest = rest.prefix { $0 != UInt8(ascii: "?") }
        text = scheme.isEmpty ? "" : "\(scheme):"
        if rest.starts(with: "//".utf8) {
            rest = rest.dropFirst(2)
            let authority = rest.prefix { $0 != UInt8(ascii: "/") }
            rest = rest[authority.endIndex...]
            text += "//"
            try takeAuthority(authority)
        } else if scheme.isEmpty, rest.prefix(while: { $0 != UInt8(ascii: "/") }).contains(UInt8(ascii: ":")) {
            throw refused("first path segment in URL cannot contain colon")
        } else if !scheme.isEmpty {
            // `scheme:opaque` has neither host nor path.
            text += String(decoding: rest + query, as: UTF8.self)
            return
        }
        path = try decoded(rest, .path)
        text += Self.written(rest, path, .path) + String(decoding: query, as: UTF8.self)
        if let fragment, !fragment.isEmpty {
            text += "#" + Self.written(fragment, try decoded(fragment, .fragment), .fragment)
        }
    }

    /// Splits `host` into the name, without brackets, and the port. Returns nil if it does not have the form
    /// `host:port`. An empty port is 0.
    func splitHostPort() -> (host: [UInt8], port: Int)? {
        guard let colon = host.lastIndex(of: UInt8(ascii: ":")) else { return nil }
        let digits = host[(colon + 1)...]
        guard let port = digits.isEmpty ? 0 : UInt16(String(decoding: digits, as: UTF8.self)) else { return nil }
        var name = host[..<colon]
        if name.first == UInt8(ascii: "[") {
            guard name.last == UInt8(ascii: "]") else { return nil }
            name = name.dropFirst().dropLast()
        } else if name.contains(where: { ":[]".utf8.contains($0) }) {
            return nil
        }
        return (Array(name), Int(port))
    }

    // MARK: Parts

    /// Removes the first `mark` and the text after it, and returns that text; nil if there is none.
    private static func cut(_ text: inout ArraySlice<UInt8>, at mark: Unicode.Scalar) -> ArraySlice<UInt8>? {
        guard let index = text.firstIndex(of: UInt8(ascii: mark)) else { return nil }
        defer { text = text[..<index] }
        return text[(index + 1)...]
    }

    private mutating func takeScheme(from rest: inout ArraySlice<UInt8>) throws(ServerURLError) {
        let name = rest.prefix { Self.isAlphanumeric($0) || "+-.".utf8.contains($0) }
        guard name.endIndex < rest.endIndex, rest[name.endIndex] == UInt8(ascii: ":") else { return }
        guard let first = name.first else { throw refused("missing protocol scheme") }
        guard Self.isAlphanumeric(first), !(0x30...0x39).contains(first) else { return }
        scheme = String(decoding: name, as: UTF8.self).lowercased()
        rest = rest[(name.endIndex + 1)...]
    }

    private mutating func takeAuthority(_ authority: ArraySlice<UInt8>) throws(ServerURLError) {
        if let at = authority.lastIndex(of: UInt8(ascii: "@")) {
            host = try decodedHost(authority[(at + 1)...])
            let user = authority[..<at]
            guard user.allSatisfy({ Self.isAlphanumeric($0) || "-._~!$&'()*+,;=:%@".utf8.contains($0) }) else {
                throw refused("net/url: invalid userinfo")
            }
            var name = user
            let password = Self.cut(&name, at: ":")
            text += Self.encoded(try decoded(name, .user), .user)
            if let password { text += ":" + Self.encoded(try decoded(password, .user), .user) }
            text += "@"
        } else {
            host = try decodedHost(authority)
        }
        text += Self.encoded(host, .host)
    }

    private func decodedHost(_ host: ArraySlice<UInt8>) throws(ServerURLError) -> [UInt8] {
        guard let bracket = host.lastIndex(of: UInt8(ascii: "[")) else {
            // An http or https host may contain only one colon. With any scheme, only digits may follow the last colon.
            let isStrict = scheme.hasPrefix("http")
            let colon = isStrict ? host.firstIndex(of: UInt8(ascii: ":")) : host.lastIndex(of: UInt8(ascii: ":"))
            if let colon { try checkPort(host[colon...]) }
            return try decoded(host, .host)
        }
        guard bracket == host.startIndex else { throw refused("invalid IP-literal") }
        guard let end = host.lastIndex(of: UInt8(ascii: "]")) else { throw refused("missing ']' in host") }
        let port = host[(end + 1)...]
        try checkPort(port)
        var address = host[(bracket + 1)..<end]
        var zone: ArraySlice<UInt8> = []
        if let mark = address.indices.first(where: { address[$0...].starts(with: "%25".utf8) }) {
            zone = address[mark...]
            address = address[..<mark]
        }
        let name = try decoded(address, .host) + decoded(zone, .zone)
        guard IPAddress.isIPv6(String(decoding: name, as: UTF8.self)[...]) else {
            throw refused("invalid host: \"\(String(decoding: name, as: UTF8.self))\" is no IPv6 address")
        }
        return [UInt8(ascii: "[")] + name + [UInt8(ascii: "]")] + port
    }

    private func checkPort(_ text: ArraySlice<UInt8>) throws(ServerURLError) {
        let digits = text.dropFirst()
        if text.isEmpty || (text.first == UInt8(ascii: ":") && digits.allSatisfy { (0x30...0x39).contains($0) }) {
            return
        }
        throw refused("invalid port \"\(String(decoding: text, as: UTF8.self))\" after host")
    }

    private func refused(_ reason: String) -> ServerURLError { ServerURLError("parse \"\(original)\": \(reason)") }

    // MARK: Percent-encoding

    private enum Part { case host, zone, user, path, fragment }

    private static func isAlphanumeric(_ byte: UInt8) -> Bool {
        (0x30...0x39).contains(byte) || (0x41...0x5A).contains(byte) || (0x61...0x7A).contains(byte)
    }

    /// Whether the given part of a URL may contain `byte` without percent-encoding.
    private static func isPlain(_ byte: UInt8, in part: Part) -> Bool {
        if isAlphanumeric(byte) || "-_.~".utf8.contains(byte) { return true }
        return switch part {
        case .host, .zone: "!$&'()*+,;=:[]<>\"".utf8.contains(byte)
        case .user: "$&+,;=".utf8.contains(byte)
        case .path: "$&+,/:;=@".utf8.contains(byte)
        case .fragment: "$&+,/:;=?@!()*".utf8.contains(byte)
        }
    }

    private func decoded(_ text: ArraySlice<UInt8>, _ part: Part) throws(ServerURLError) -> [UInt8] {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(text.count)
        for token in PercentDecoder(text) {
            switch token {
            case .plain(let byte):
                if part == .host || part == .zone, byte < 0x80, !Self.isPlain(byte, in: part) {
                    throw refused("invalid character \"\(Unicode.Scalar(byte))\" in host name")
                }
                bytes.append(byte)
            case .escaped(let byte, _) where Self.mayBeEncoded(byte, in: part):
                bytes.append(byte)
            case .escaped(_, let escape), .malformed(let escape):
                throw refused("invalid URL escape \"\(String(decoding: escape, as: UTF8.self))\"")
            }
        }
        return bytes
    }

    /// Returns whether a part of a URL may contain `byte` percent-encoded. A host may encode only non-ASCII bytes and
    /// the percent sign, which begins a zone. A zone may also encode spaces and the bytes that need no encoding.
    private static func mayBeEncoded(_ byte: UInt8, in part: Part) -> Bool {
        switch part {
        case .host: byte >= 0x80 || byte == UInt8(ascii: "%")
        case .zone: isPlain(byte, in: .host) || byte == UInt8(ascii: "%") || byte == UInt8(ascii: " ")
        case .user, .path, .fragment: true
        }
    }

    private static func encoded(_ bytes: [UInt8], _ part: Part) -> String {
        var text: [UInt8] = []
        for byte in bytes {
            if isPlain(byte, in: part) {
                text.append(byte)
            } else {
                text += "%\(byte < 0x10 ? "0" : "")\(String(byte, radix: 16, uppercase: true))".utf8
            }
        }
        return String(decoding: text, as: UTF8.self)
    }

    /// Formats a path or a fragment: returns the `given` text if it is validly encoded, and otherwise encodes
    /// `decoded`.
    private static func written(_ given: ArraySlice<UInt8>, _ decoded: [UInt8], _ part: Part) -> String {
        let isValid = given.allSatisfy { isPlain($0, in: part) || "!$&'()*+,;=:@[]%".utf8.contains($0) }
        return isValid ? String(decoding: given, as: UTF8.self) : encoded(decoded, part)
    }
}
