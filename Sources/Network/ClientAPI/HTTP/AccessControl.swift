internal import NIOHTTP1

/// Access rules for HTTP: the allowed names of the server, against DNS rebinding, and the allowed origins of pages
/// whose scripts send requests, against foreign pages.
package struct AccessControl: Sendable {
    private let hosts: Set<String>
    /// Nil for all.
    private let origins: Set<String>?
    private let refusesOtherOrigins: Bool

    /// Empty lists, and `*` in a list, allow all.
    /// - Parameter refusesOtherOrigins: a page of an origin that is not listed can send nothing, and an empty list
    ///   allows only the server's own pages. Otherwise, as in etcd, its requests are carried out, and the browser hides
    ///   the responses.
    package init(hosts: [String], origins: [String], refusesOtherOrigins: Bool = false) {
        self.hosts = hosts.isEmpty || hosts.contains("*") ? [] : Set(hosts)
        self.origins = origins.isEmpty && !refusesOtherOrigins || origins.contains("*") ? nil : Set(origins)
        self.refusesOtherOrigins = refusesOtherOrigins
    }

    /// The response to a request that is not processed further: a foreign host name or origin, or `OPTIONS`.
    package func intercept(_ request: HTTPRequest) -> HTTPResponse? {
        if !request.isSecure, !hosts.isEmpty {
            let name = Self.hostName(request.host ?? "")
            guard hosts.contains(name) else { return Self.misdirected(name) }
        }
        if refusesOtherOrigins, let origins, let origin = request.origin, !origins.contains(origin),
            !request.isFromOwnPage
        {
            return .text(403, "Pages of the origin \(origin) may not call this server. --cors lists those that may.")
        }
        return request.method == "OPTIONS" ? mark(HTTPResponse(200, [:], ""), request) : nil
    }

    private static func misdirected(_ name: String) -> HTTPResponse {
        .text(
            421,
            """
            This server is not known under the name "\(name)" that the Host header gives.

            Either call it by a name on its list, or add this one to the list:
              --host-whitelist \(name)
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
    private static func hostName(_ host: String) -> String {
        if host.hasPrefix("["), let end = host.firstIndex(of: "]") {
            return String(host[host.index(after: host.startIndex)..<end])
        }
        guard let colon = host.lastIndex(of: ":"), host.firstIndex(of: ":") == colon else { return host }
        return String(host[..<colon])
    }
}
