internal import FoundationEssentials
internal import MartletOperations

/// The address of a service, from a variable.
struct HTTPEndpoint: Sendable {
    let scheme: String
    /// With the port, unless that is the scheme's own. An address of IPv6 has its brackets.
    let host: String
    /// Escaped; empty, or with a slash at its start and none at its end.
    let path: String

    var url: String { "\(scheme)://\(host)\(path)" }

    /// AWS's own endpoint of a service, such as `sts`.
    init(service: String, region: String) {
        let domain: String =
            region.hasPrefix("cn-") ? "amazonaws.com.cn" : region.hasPrefix("eusc-") ? "amazonaws.eu" : "amazonaws.com"
        scheme = "https"
        host = "\(service).\(region).\(domain)"
        path = ""
    }

    /// The endpoint in the first of these variables that is set; nil if none is.
    init?(_ names: String..., in variables: [String: String], like example: String) throws {
        guard let name = names.first(where: { variables[$0] != nil }), let text = variables[name] else { return nil }
        guard let (origin, parts) = Self.split(text), parts.query == nil else {
            throw OperationError("\(name) must be such as \(example)")
        }
        scheme = origin.scheme
        host = origin.host
        path = parts.percentEncodedPath.split(separator: "/").map { "/" + $0 }.joined()
    }

    private init(scheme: String, host: String) {
        self.scheme = scheme
        self.host = host
        path = ""
    }

    /// - Returns: the scheme and the host alone, and all parts; nil unless the text is a URL of HTTP without a user.
    static func split(_ text: String) -> (origin: HTTPEndpoint, parts: URLComponents)? {
        guard let parts = URLComponents(string: text), let scheme = parts.scheme?.lowercased(),
            ["http", "https"].contains(scheme), let host = parts.percentEncodedHost, !host.isEmpty,
            parts.user == nil, parts.fragment == nil, (1...65535).contains(parts.port ?? 1)
        else { return nil }
        let port: String = parts.port.flatMap { $0 == (scheme == "http" ? 80 : 443) ? nil : ":\($0)" } ?? ""
        return (HTTPEndpoint(scheme: scheme, host: host + port), parts)
    }
}
