/// The URL of a listener or of a member, parsed and formatted by the rules of Go's `net/url`, which etcd uses for
/// flags, requests and entries: `http://host:port`, `https://host:port`, `unix://path`, `unixs://path`.
///
/// The result must be exactly Go's, because member IDs are hashes of these texts, and because etcd panics on a URL that
/// it cannot parse, at apply and at every start. Where Go's releases differ, the strictest rule applies. See
/// docs/internals/compatibility.md.
package struct ServerURL: Sendable, Hashable, CustomStringConvertible {
    /// The URL's scheme, in lower case.
    package let scheme: String
    /// The host name or address, without the brackets of IPv6. For `unix` and `unixs` it is the socket's path.
    package let host: String
    /// The port number; 0 if the URL has none, and for Unix sockets.
    package let port: Int
    /// The URL as Go formats it: the scheme in lower case, the rest as given, percent-encoded where necessary.
    package let description: String
    /// Whether every release of etcd accepts this URL. etcd 3.4, and 3.5 before 3.5.13, accept a Unix socket only as
    /// `unix://host:port`.
    package let isReadByAllReleases: Bool

    package var isUnixSocket: Bool { scheme == "unix" || scheme == "unixs" }
    package var isSecure: Bool { scheme == "https" || scheme == "unixs" }

    /// Parses a URL, ignoring white space around it.
    /// - Throws: an error with the same message as etcd's.
    package init(_ text: String) throws(ServerURLError) {
        let trimmed = text.trimmingWhitespace
        let parts = try URLParts(trimmed)
        guard ["http", "https", "unix", "unixs"].contains(parts.scheme) else {
            throw ServerURLError("URL scheme must be http, https, unix, or unixs: \(trimmed)")
        }
        scheme = parts.scheme
        description = parts.text
        let address = parts.splitHostPort()
        if scheme.hasPrefix("unix") {
            guard !parts.host.isEmpty || !parts.path.isEmpty else {
                throw ServerURLError("URL must name a socket, as in unix://path: \(trimmed)")
            }
            host = String(decoding: parts.host + parts.path, as: UTF8.self)
            port = 0
            isReadByAllReleases = address != nil && parts.path.isEmpty
            return
        }
        guard let address else {
            throw ServerURLError("URL address does not have the form \"host:port\": \(trimmed)")
        }
        guard parts.path.isEmpty else { throw ServerURLError("URL must not contain a path: \(trimmed)") }
        host = String(decoding: address.host, as: UTF8.self)
        port = address.port
        isReadByAllReleases = true
    }

    /// Parses a comma-separated list. The result is sorted and without duplicates, as in etcd.
    package static func list(_ text: String) throws(ServerURLError) -> [ServerURL] {
        var urls: [ServerURL] = []
        for part in text.split(separator: ",", omittingEmptySubsequences: false) {
            let url = try ServerURL(String(part))
            if !urls.contains(url) { urls.append(url) }
        }
        return urls.sorted { $0.description.utf8.lexicographicallyPrecedes($1.description.utf8) }
    }

    /// Whether the host is a loopback address, to which only processes on this machine can connect.
    package var isLoopback: Bool {
        host == "localhost" || host == "::1" || (host.hasPrefix("127.") && IPAddress.isValid(host))
    }

    /// `host:port` as log lines and errors write it; the path for a Unix socket.
    package var address: String {
        if isUnixSocket { return host }
        return host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
    }
}

/// The error for a text that is not a valid server URL.
package struct ServerURLError: Error, Equatable, CustomStringConvertible {
    package let description: String
    init(_ description: String) { self.description = description }
}

/// Distinguishes numeric addresses from host names without a system call.
package enum IPAddress {
    /// Whether a text is an IPv4 address, or an IPv6 address with or without a zone.
    package static func isValid(_ text: String) -> Bool { isIPv4(text[...]) || isIPv6(text[...]) }

    private static func isIPv4(_ text: Substring) -> Bool {
        let parts = text.split(separator: ".", omittingEmptySubsequences: false)
        return parts.count == 4
            && parts.allSatisfy { part in
                (1...3).contains(part.utf8.count) && part.utf8.allSatisfy { (0x30...0x39).contains($0) }
                    && UInt8(part) != nil && (part.utf8.count == 1 || part.first != "0")
            }
    }

    static func isIPv6(_ text: Substring) -> Bool {
        let address = text.prefix { $0 != "%" }
        guard address.contains(":"), !text.hasSuffix("%") else { return false }
        let halves = address.split(separator: "::", maxSplits: 2, omittingEmptySubsequences: false)
        guard halves.count <= 2 else { return false }
        var groups = 0
        for (i, half) in halves.enumerated() where !half.isEmpty {
            let parts = half.split(separator: ":", omittingEmptySubsequences: false)
            for (j, part) in parts.enumerated() {
                let isLast = i == halves.count - 1 && j == parts.count - 1
                if isLast && part.contains(".") {
                    guard isIPv4(part) else { return false }
                    groups += 2
                } else {
                    guard (1...4).contains(part.count), part.allSatisfy({ $0.isASCII && $0.isHexDigit }) else {
                        return false
                    }
                    groups += 1
                }
            }
        }
        return halves.count == 2 ? groups < 8 : groups == 8
    }
}

extension String {
    /// The text without Unicode white space at both ends.
    package var trimmingWhitespace: String {
        guard let first = unicodeScalars.firstIndex(where: { !$0.properties.isWhitespace }),
            let last = unicodeScalars.lastIndex(where: { !$0.properties.isWhitespace })
        else { return "" }
        return String(unicodeScalars[first...last])
    }
}
