internal import Base
internal import NIOHTTP1

/// Access rules for HTTP: the allowed names of the server, against DNS rebinding, and the allowed origins of pages
/// whose scripts send requests, against foreign pages.
package struct AccessControl: Sendable {
    /// The only names under which any request is served without TLS; empty if there is no such list.
    private let hosts: Set<String>
    /// The names under which pages are served without TLS, besides addresses, in lower case; nil for all.
    private let namesForPages: Set<String>?
    /// The origins that may call besides the server's own; nil for all.
    private let origins: Set<String>?

    /// `*` in a list allows all.
    /// - Parameters:
    ///   - hosts: `--host-whitelist`.
    ///   - origins: `--cors`.
    ///   - advertisedNames: the hosts of the member's own URLs.
    package init(hosts: [String], origins: [String], advertisedNames: [String] = []) {
        self.hosts = hosts.contains("*") ? [] : Set(hosts)
        self.origins = origins.contains("*") ? nil : Set(origins)
        // If every page may call, none gains anything by a rebound name.
        let allowsAll: Bool = hosts.contains("*") || origins.contains("*")
        namesForPages = allowsAll ? nil : Set((hosts + advertisedNames + ["localhost"]).map(Self.canonical))
    }

    /// The response to a request that is not processed further: a foreign host name or origin, or `OPTIONS`.
    package func intercept(_ request: HTTPRequest) -> HTTPResponse? {
        let isUnlisted: Bool = !request.isSecure && !hosts.isEmpty && !hosts.contains(Self.hostName(of: request))
        if isUnlisted || Self.concernsPages(request) && mayBeRebound(request) {
            return Self.misdirected(Self.hostName(of: request))
        }
        if let origins, let origin = request.origin, !origins.contains(origin), !request.isFromOwnPage {
            return .text(
                403,
                "Pages of the origin \(origin) may not call this server. --cors lists those that may, and "
                    + "--host-whitelist the names under which they may call it without TLS.")
        }
        return request.method == "OPTIONS" ? mark(HTTPResponse(200, [:], ""), request) : nil
    }

    /// Whether the request may be that of a foreign page which has pointed its own name at this server.
    func mayBeRebound(_ request: HTTPRequest) -> Bool {
        // A browser always names a host, and lets no script set a header that begins with `Sec-`.
        guard let namesForPages, !request.isSecure, request.host != nil,
            !request.headers.contains(name: "Sec-Martlet-Tool")
        else { return false }
        let name: String = Self.hostName(of: request)
        return !IPAddress.isValid(name) && !namesForPages.contains(Self.canonical(name))
    }

    /// A page's `GET` for its own origin has no `Origin`, so all that shows keys on a `GET` counts: the console, its
    /// endpoints, and the gateway's server-sent events.
    private static func concernsPages(_ request: HTTPRequest) -> Bool {
        request.origin != nil || request.path.hasPrefix("/console") || request.path.hasPrefix("/martlet/v1/")
            || request.method == "GET" && !request.values(of: "request").isEmpty
    }

    private static func canonical(_ name: String) -> String {
        (name.hasSuffix(".") ? String(name.dropLast()) : name).lowercased()
    }

    private static func misdirected(_ name: String) -> HTTPResponse {
        .text(
            421,
            """
            This server is not known under the name "\(name)" that the Host header gives.

            Either call it by a name that it knows, or list all the names that its HTTP clients use:
              --host-whitelist \(name),127.0.0.1,…
            Requests over TLS need no such entry. The check stops web pages that point a name of
            their own at this server (DNS rebinding, CVE-2018-5702).
            """)
    }

    /// Adds the headers that let a page of an allowed origin read the response.
    package func mark(_ response: HTTPResponse, _ request: HTTPRequest) -> HTTPResponse {
        var response = response
        response.headers.add(contentsOf: headers(for: request))
        return response
    }

    /// The headers that let a page of an allowed origin read the response to its request.
    func headers(for request: HTTPRequest) -> HTTPHeaders {
        guard let origins else { return Self.openToAll }
        // Other clients than browsers get the headers that etcd gives them. No page can use a response to those.
        if origins.isEmpty, request.origin == nil { return Self.openToAll }
        guard let own = request.origin, origins.contains(own) else { return [:] }
        return Self.headers(allowing: own)
    }

    private static let openToAll = headers(allowing: "*")

    private static func headers(allowing origin: String) -> HTTPHeaders {
        [
            "Access-Control-Allow-Methods": "POST, GET, OPTIONS, PUT, DELETE",
            "Access-Control-Allow-Origin": origin,
            "Access-Control-Allow-Headers": "accept, content-type, authorization",
        ]
    }

    /// Without the port; an IPv6 address without its brackets.
    private static func hostName(of request: HTTPRequest) -> String {
        let host: String = request.host ?? ""
        if host.hasPrefix("["), let end = host.firstIndex(of: "]") {
            return String(host[host.index(after: host.startIndex)..<end])
        }
        guard let colon = host.lastIndex(of: ":"), host.firstIndex(of: ":") == colon else { return host }
        return String(host[..<colon])
    }
}
