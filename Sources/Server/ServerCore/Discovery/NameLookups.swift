internal import Base
internal import Logging
internal import MartletPlatformLinux
internal import NIOCore
internal import NIOPosix

/// Resolves the host names in peer URLs at a member's first start, so that URLs can be compared by address.
struct NameLookups: Sendable {
    /// How long to retry a host name that does not resolve. etcd uses the same timeout.
    static let limit = TimeAmount.seconds(30)
    /// The interval between retries for a host without an address.
    private static let retryInterval = Duration.seconds(1)

    let threads: NIOThreadPool
    let logger: Logger

    /// Replaces host names in URLs by addresses. Addresses, `localhost` and sockets are unchanged. An unknown host is
    /// retried until the timeout, because DNS records may appear shortly after a host gets its address.
    func resolve(_ urls: [ServerURL]) async throws -> [String: String] {
        let deadline = NIODeadline.now() + Self.limit
        var resolved: [String: String] = [:]
        for url in urls where !url.isUnixSocket && url.host != "localhost" && !IPAddress.isValid(url.host) {
            while true {
                do {
                    let address = try await threads.runIfActive { try NameService.address(of: url.host) }
                    let host = address.contains(":") ? "[\(address)]" : address
                    resolved[url.description] = "\(url.scheme)://\(host):\(url.port)"
                    break
                } catch {
                    guard NIODeadline.now() < deadline else { throw error }
                    logger.warning(
                        "failed to resolve URL Host",
                        metadata: [
                            "url": "\(url)", "host": "\(url.host)", "error": "\(error)",
                            "retry-interval": "\(GoDuration.format(Self.retryInterval))",
                        ])
                    try await Task.sleep(for: Self.retryInterval)
                }
            }
        }
        return resolved
    }
}
