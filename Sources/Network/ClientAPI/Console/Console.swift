package import Base
internal import NIOHTTP1

/// Serves the web console's static files at `/console/`, and holds the callback with which the console gets reports
/// from the other members. See docs/operating/console.md.
package struct Console: Sendable {
    /// A function that fetches the other members' reports. It calls its argument, on any thread, with the reports of
    /// the members that answered.
    package typealias PeerReportFetcher = @Sendable (@escaping @Sendable ([MemberID: JSON]) -> Void) -> Void

    private static let root: String = "/console/"
    private static let types: [Substring: String] = [
        "html": "text/html", "js": "text/javascript", "css": "text/css", "json": "application/json",
        "svg": "image/svg+xml",
    ]
    /// The console's Content-Security-Policy. It requires Trusted Types but allows no policy for them, so no script can
    /// turn text into markup.
    private static let policy: String = [
        "default-src 'none'", "script-src 'self'", "style-src 'self'", "img-src 'self'", "connect-src 'self'",
        "base-uri 'none'", "form-action 'none'", "frame-ancestors 'none'", "require-trusted-types-for 'script'",
        "trusted-types 'none'",
    ].joined(separator: "; ")

    private let files: [String: String]
    let fetchPeerReports: PeerReportFetcher

    /// - Parameter files: the contents of the console's files, by their paths under `/console/`.
    package init(files: [String: String], collectReports: @escaping PeerReportFetcher) {
        self.files = files
        self.fetchPeerReports = collectReports
    }

    /// Returns the response to a request for the console, or nil if the request is for another path.
    func response(to request: HTTPRequest) -> HTTPResponse? {
        let path: Substring = request.path
        // The redirect is relative, so that it also works behind a proxy that adds a path prefix.
        if path == "/console" || path == "/" && request.headers["Accept"].contains(where: { $0.contains("text/html") })
        {
            return HTTPResponse(302, ["Location": "console/"], "")
        }
        guard path.hasPrefix(Self.root) else { return nil }
        guard request.method == "GET" || request.method == "HEAD" else { return .methodNotAllowed }
        let name: String = path == Self.root ? "index.html" : String(path.dropFirst(Self.root.count))
        guard let text = files[name], let type = name.split(separator: ".").last.flatMap({ Self.types[$0] }) else {
            return .notFound
        }
        let headers: HTTPHeaders = [
            "Content-Type": type + "; charset=utf-8", "Content-Security-Policy": Self.policy, "X-Frame-Options": "DENY",
            "X-Content-Type-Options": "nosniff", "Referrer-Policy": "same-origin", "Cache-Control": "no-cache",
            "Cross-Origin-Opener-Policy": "same-origin", "Cross-Origin-Resource-Policy": "same-origin",
        ]
        return HTTPResponse(200, headers, text)
    }
}
