internal import MartletPOSIX
package import NIOCore
internal import NIOPosix

/// Describes NIO's errors in the words of Go's `net` package, because operators and tools know those words from etcd's
/// log.
package enum NetworkErrorText {
    /// Returns the text of an error, such as `dial tcp 127.0.0.1:2380: connect: connection refused`. Errors that are
    /// not NIO's keep their own description.
    package static func text(_ error: any Error) -> String {
        switch error {
        case let error as NIOConnectionError: return dialing(error)
        case let error as IOError: return system(error.errnoCode)
        case ChannelError.connectTimeout: return "i/o timeout"
        case ChannelError.eof, ChannelError.inputClosed: return "EOF"
        case ChannelError.ioOnClosedChannel, ChannelError.alreadyClosed, ChannelError.outputClosed:
            return "use of closed network connection"
        default: return "\(error)"
        }
    }

    /// Formats an address as `127.0.0.1:40000` or `[::1]:40000`. Returns an empty string for a Unix socket.
    package static func text(_ address: SocketAddress?) -> String {
        guard var host = address?.ipAddress, let port = address?.port else { return "" }
        if host.hasPrefix("::ffff:"), host.contains(".") { host.removeFirst(7) }
        return host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
    }

    /// The system's text for an error number, starting in lower case.
    package static func system(_ errorNumber: Int32) -> String { kernelText(errorNumber) }

    private static func dialing(_ error: NIOConnectionError) -> String {
        if let lookup = error.dnsAError ?? error.dnsAAAAError {
            return "dial tcp: lookup \(error.host): \((lookup as? NameServiceError)?.reason ?? text(lookup))"
        }
        // There is one failed attempt for each address of the host, usually all with the same reason.
        let attempts = error.connectionErrors.map { attempt in
            let address = attempt.target.ipAddress.map { $0.contains(":") ? "[\($0)]" : $0 } ?? error.host
            return "dial tcp \(address):\(attempt.target.port ?? error.port): connect: \(text(attempt.error))"
        }
        return attempts.isEmpty ? "dial tcp \(error.host):\(error.port): no address" : attempts.joined(separator: "; ")
    }
}
