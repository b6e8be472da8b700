internal import Base
internal import Logging
internal import MartletPlatformLinux
internal import NIOCore
internal import NIOPosix

/// Resolves names with the system's blocking functions on a separate thread, with a timeout.
struct NameLookups: Sendable {
    /// The timeout; the same as etcd's.
    static let limit = TimeAmount.seconds(30)
    /// The interval between retries for a host without an address.
    private static let retryInterval = Duration.seconds(1)

    let threads: NIOThreadPool
    let eventLoop: any EventLoop
    let logger: Logger

    /// Runs `body`, which may block.
    /// - Throws: `ValueError` after the timeout. `body` continues to run, because a libc call cannot be cancelled.
    func run<Result: Sendable>(_ what: String, _ body: @escaping @Sendable () throws -> Result) async throws -> Result {
        let promise = eventLoop.makePromise(of: Result.self)
        let timer = eventLoop.scheduleTask(in: Self.limit) {
            promise.fail(ValueError("\(what): no response within \(Self.limit.nanoseconds / 1_000_000_000)s"))
        }
        threads.submit { state in
            switch state {
            case .active: promise.completeWith(Swift.Result { try body() })
            case .cancelled: promise.fail(ValueError("\(what): the process is ending"))
            }
        }
        defer { timer.cancel() }
        return try await promise.futureResult.get()
    }

    /// Replaces host names in URLs by addresses. Addresses, `localhost` and sockets are unchanged. An unknown host is
    /// retried until the timeout, because DNS records may appear shortly after a host gets its address.
    func resolve(_ urls: [ServerURL]) async throws -> [String: String] {
        let deadline = NIODeadline.now() + Self.limit
        var resolved: [String: String] = [:]
        for url in urls where !url.isUnixSocket && url.host != "localhost" && !IPAddress.isValid(url.host) {
            while true {
                do {
                    let address = try await run("lookup \(url.host)") { try NameService.address(of: url.host) }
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
