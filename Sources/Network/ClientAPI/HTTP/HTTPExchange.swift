internal import Base
package import NIOHTTP1

/// The parts of an HTTP request's head that the server uses for routing and access control.
package struct HTTPRequest: Sendable {
    package var method: String
    /// The request's path and query. The scheme and host of an absolute URL, as sent to a proxy, are removed.
    package var target: String
    package var headers: HTTPHeaders
    /// Whether the request arrived over TLS.
    package var isSecure: Bool

    package init(method: String, target: String, headers: HTTPHeaders = [:], isSecure: Bool = false) {
        self.method = method
        self.target = target.utf8.first == UInt8(ascii: "/") ? target : Self.withoutAddress(target)
        self.headers = headers
        self.isSecure = isSecure
        if path.utf8.contains(UInt8(ascii: "%")) {
            self.target = Self.withPlainLetters(path) + self.target[path.endIndex...]
        }
    }

    /// Removes the scheme and host from a target such as `http://127.0.0.1:2379/health` (RFC 9112 section 3.2.2).
    private static func withoutAddress(_ target: String) -> String {
        for scheme in ["http://", "https://"] where target.lowercased().hasPrefix(scheme) {
            let path = target.dropFirst(scheme.count).drop { $0 != "/" && $0 != "?" }
            return path.hasPrefix("/") ? String(path) : "/" + path
        }
        return target
    }

    /// Decodes the percent escapes of letters and digits, as Go does before it routes a request.
    private static func withPlainLetters(_ path: Substring) -> String {
        var bytes: [UInt8] = []
        for token in PercentDecoder(path.utf8) {
            switch token {
            case .plain(let byte):
                bytes.append(byte)
            case .escaped(let byte, let text):
                let character = Character(Unicode.Scalar(byte))
                if character.isASCII && (character.isLetter || character.isNumber) {
                    bytes.append(byte)
                } else {
                    bytes += text
                }
            case .malformed:
                bytes.append(UInt8(ascii: "%"))
            }
        }
        return String(decoding: bytes, as: UTF8.self)
    }

    /// The target to which Go's router would redirect a path with empty, `.` or `..` segments, or nil if the path is
    /// already clean.
    package var cleanTarget: String? {
        let path = path
        guard path.hasPrefix("/"),
            zip(path.utf8, path.utf8.dropFirst()).contains(where: { $0 == 0x2f && $1 | 1 == 0x2f })
        else { return nil }
        var segments: [Substring] = []
        for segment in path.split(separator: "/") where segment != "." {
            if segment == ".." { _ = segments.popLast() } else { segments.append(segment) }
        }
        let clean = "/" + segments.joined(separator: "/") + (path.hasSuffix("/") && !segments.isEmpty ? "/" : "")
        // Escape backslashes, because browsers would read a redirect to `/\host` as one to another server.
        return clean == path ? nil : clean.replacing("\\", with: "%5C") + target[path.endIndex...]
    }

    package var host: String? { headers.first(name: "Host") }
    package var origin: String? { headers.first(name: "Origin") }

    /// Whether the request comes from a page of this server. `Sec-Fetch-Site` is preferred, because it is right even
    /// behind a proxy that replaces the host. Browsers send it only to `https` and `localhost`, so otherwise the origin
    /// is compared with the host.
    var isFromOwnPage: Bool {
        if let site = headers.first(name: "Sec-Fetch-Site") { return site == "same-origin" }
        guard let origin = origin?.lowercased(), let host = host?.lowercased() else { return false }
        return origin == "https://" + host || !isSecure && origin == "http://" + host
    }

    /// Whether the client accepts a gzip-compressed body. A weight of zero refuses gzip (RFC 9110 section 12.5.3).
    package var takesGzip: Bool {
        headers[canonicalForm: "Accept-Encoding"].contains { coding in
            let parts = coding.split(separator: ";").map { $0.trimmingPrefix(while: \.isWhitespace) }
            guard let name = parts.first, name.lowercased() == "gzip" else { return false }
            return !parts.dropFirst().contains { $0.hasPrefix("q=") && Double($0.dropFirst(2)) == 0 }
        }
    }

    package var path: Substring { target.prefix { $0 != "?" } }

    /// The query parameters, with their percent escapes decoded. A key without `=` has an empty value.
    /// A malformed escape stays as it is written.
    package var query: [(key: String, value: String)] {
        guard let mark = target.firstIndex(of: "?") else { return [] }
        return target[target.index(after: mark)...].split(separator: "&").map { part in
            let pair = part.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            return (Self.unescape(pair[0]), pair.count > 1 ? Self.unescape(pair[1]) : "")
        }
    }

    package func values(of key: String) -> [String] { query.filter { $0.key == key }.map(\.value) }

    private static func unescape(_ text: Substring) -> String {
        String(decoding: PercentDecoder(text.utf8, plusIsSpace: true).lenient(), as: UTF8.self)
    }
}

/// A complete HTTP response.
package struct HTTPResponse: Sendable, Equatable {
    package var status: Int
    package var headers: HTTPHeaders
    package var body: String

    package init(_ status: Int, _ headers: HTTPHeaders, _ body: String) {
        self.status = status
        self.headers = headers
        self.body = body
    }

    /// Returns a plain-text response that ends in a newline and has the header against content sniffing.
    static func text(_ status: Int, _ body: String, _ headers: HTTPHeaders = [:]) -> HTTPResponse {
        var headers = headers
        headers.add(name: "Content-Type", value: "text/plain; charset=utf-8")
        headers.add(name: "X-Content-Type-Options", value: "nosniff")
        return HTTPResponse(status, headers, body + "\n")
    }

    static let notFound = HTTPResponse.text(404, "404 page not found")
    static let methodNotAllowed = HTTPResponse.text(405, "Method Not Allowed", ["Allow": "GET"])
}
