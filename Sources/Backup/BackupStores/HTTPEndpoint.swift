internal import FoundationEssentials
internal import MartletOperations

/// The base URL of a service such as S3 or STS, taken from an environment variable or derived from an AWS region.
struct HTTPEndpoint: Sendable {
    let scheme: String
    /// The host, with the port unless that is the scheme's default. An IPv6 address keeps its brackets.
    let host: String
    /// The percent-encoded path. It is empty, or has a leading slash and no trailing slash.
    let path: String

    var url: String { "\(scheme)://\(host)\(path)" }

    /// Creates AWS's own endpoint of a service, such as `sts`.
    init(service: String, region: String) {
        let domain: String =
            region.hasPrefix("cn-") ? "amazonaws.com.cn" : region.hasPrefix("eusc-") ? "amazonaws.eu" : "amazonaws.com"
        scheme = "https"
        host = "\(service).\(region).\(domain)"
        path = ""
    }

    /// Parses the endpoint in the first of these variables that is set. Returns nil if none is set.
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

    /// Parses a URL, and returns its origin (the scheme and the host) and all its components. Returns nil unless the
    /// text is an HTTP or HTTPS URL without a user name.
    static func split(_ text: String) -> (origin: HTTPEndpoint, parts: URLComponents)? {
        guard let parts = URLComponents(string: text), let scheme = parts.scheme?.lowercased(),
            ["http", "https"].contains(scheme), let host = parts.percentEncodedHost, !host.isEmpty,
            parts.user == nil, parts.fragment == nil, (1...65535).contains(parts.port ?? 1)
        else { return nil }
        let port: String = parts.port.flatMap { $0 == (scheme == "http" ? 80 : 443) ? nil : ":\($0)" } ?? ""
        return (HTTPEndpoint(scheme: scheme, host: host + port), parts)
    }
}
