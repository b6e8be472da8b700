internal import Base
internal import NIOHTTP1

/// The access rules for HTTP requests. The allowed host names protect against DNS rebinding, and the allowed origins
/// protect against scripts on foreign web pages.
package struct AccessControl: Sendable {
    /// The only host names under which requests are served without TLS. If the set is empty, this check is off.
    private let hosts: Set<String>
    /// The lowercase host names under which web pages may call without TLS, besides IP addresses. Nil allows all names.
    private let namesForPages: Set<String>?
    /// The origins that may call the server besides its own. Nil allows all origins.
    private let origins: Set<String>?

    /// Creates the rules. A `*` in `hosts` or `origins` allows everything.
    /// - Parameters:
    ///   - hosts: the value of `--host-whitelist`.
    ///   - origins: the value of `--cors`.
    ///   - advertisedNames: the hosts of the member's own URLs.
    package init(hosts: [String], origins: [String], advertisedNames: [String] = []) {
        self.hosts = hosts.contains("*") ? [] : Set(hosts)
        self.origins = origins.contains("*") ? nil : Set(origins)
        // If every origin is allowed anyway, a page gains nothing from DNS rebinding.
        let allowsAll: Bool = hosts.contains("*") || origins.contains("*")
        namesForPages = allowsAll ? nil : Set((hosts + advertisedNames + ["localhost"]).map(Self.canonical))
    }

    /// Returns the response to a request that must not be routed: one with a foreign host name or origin, or an
    /// `OPTIONS` request. Returns nil for all other requests.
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

    /// Returns whether the request may come from a foreign page that has pointed its own DNS name at this server.
    func mayBeRebound(_ request: HTTPRequest) -> Bool {
        // Exempt requests that have no `Host` or that have the `Sec-` header below. Neither can come from a web page: a
        // browser always sends `Host`, and lets no script set a `Sec-` header.
        guard let namesForPages, !request.isSecure, request.host != nil,
            !request.headers.contains(name: "Sec-Martlet-Tool")
        else { return false }
        let name: String = Self.hostName(of: request)
        return !IPAddress.isValid(name) && !namesForPages.contains(Self.canonical(name))
    }

    /// Returns whether a request needs the check against DNS rebinding. That is any request with an `Origin` header.
    /// Browsers omit that header from a same-origin `GET`, so everything that shows keys on a `GET` is checked too: the
    /// web console, its endpoints, and the JSON gateway's server-sent events.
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
        // Clients that are not browsers get the same CORS headers as from etcd. That is safe, because no foreign page
        // can use the response to a request without `Origin`.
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

    /// Returns the request's host without the port, and without the brackets around an IPv6 address.
    private static func hostName(of request: HTTPRequest) -> String {
        let host: String = request.host ?? ""
        if host.hasPrefix("["), let end = host.firstIndex(of: "]") {
            return String(host[host.index(after: host.startIndex)..<end])
        }
        guard let colon = host.lastIndex(of: ":"), host.firstIndex(of: ":") == colon else { return host }
        return String(host[..<colon])
    }
}
