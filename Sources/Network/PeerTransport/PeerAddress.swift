internal import Base

/// Where a peer listens: the part of its URL that a socket needs.
package enum PeerAddress: Equatable, Sendable {
    case tcp(host: String, port: Int)
    /// TLS over TCP.
    case tls(host: String, port: Int)
    case unix(path: String)

    /// Whether connections to this address use TLS.
    var isSecure: Bool { if case .tls = self { true } else { false } }

    /// Parses a peer URL. Returns nil if the URL is malformed or has an unknown scheme.
    package init?(url: String) {
        guard let url = try? ServerURL(url) else { return nil }
        switch url.scheme {
        // etcd's peers listen on Unix sockets without TLS, even for the scheme `unixs`.
        case "unix", "unixs": self = .unix(path: url.host)
        case "http": self = .tcp(host: url.host, port: url.port)
        case "https": self = .tls(host: url.host, port: url.port)
        default: return nil
        }
    }

    /// The value of the header `Host`.
    var host: String {
        switch self {
        case .tcp(let host, let port), .tls(let host, let port):
            host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
        case .unix: "localhost"
        }
    }
}

/// The URLs of a peer, one of which is in use; the next one is tried after a failure.
package struct PeerURLs: Equatable {
    package private(set) var urls: [String]
    private var picked = 0

    package init(_ urls: [String]) { self.urls = urls }

    /// The URL in use, or nil if the peer has no URLs.
    package var current: String? { urls.isEmpty ? nil : urls[picked % urls.count] }

    package mutating func advance() { if !urls.isEmpty { picked = (picked + 1) % urls.count } }

    package mutating func replace(with urls: [String]) {
        guard urls != self.urls else { return }
        self.urls = urls
        picked = 0
    }
}
