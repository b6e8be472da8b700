package import Base
internal import NIOHTTP1

/// The web console's files at `/console/`, and what it needs beyond the member: docs/operating/console.md.
package struct Console: Sendable {
    /// Calls back, on any thread, with the reports of the other members that answer.
    package typealias Survey = @Sendable (@escaping @Sendable ([MemberID: JSON]) -> Void) -> Void

    private static let root: String = "/console/"
    private static let types: [Substring: String] = [
        "html": "text/html", "js": "text/javascript", "css": "text/css", "json": "application/json",
        "svg": "image/svg+xml",
    ]
    /// Trusted types without a policy: no script can turn text into markup.
    private static let policy: String = [
        "default-src 'none'", "script-src 'self'", "style-src 'self'", "img-src 'self'", "connect-src 'self'",
        "base-uri 'none'", "form-action 'none'", "frame-ancestors 'none'", "require-trusted-types-for 'script'",
        "trusted-types 'none'",
    ].joined(separator: "; ")

    private let files: [String: String]
    let fetchPeerReports: Survey

    /// - Parameter files: texts by their paths below `/console/`.
    package init(files: [String: String], survey: @escaping Survey) {
        self.files = files
        self.fetchPeerReports = survey
    }

    /// Nil for a request that is not the console's.
    func response(to request: HTTPRequest) -> HTTPResponse? {
        let path: Substring = request.path
        // A relative address also holds behind a proxy that adds a path.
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
