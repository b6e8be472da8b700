internal import MartletConnections
internal import NIOCore

/// The TCP address or Unix socket on which a server listens.
public enum ListenAddress: Sendable, Equatable, CustomStringConvertible {
    case tcp(host: String, port: Int)
    case unix(path: String)

    public var description: String {
        switch self {
        case .tcp(let host, let port): host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
        case .unix(let path): path
        }
    }
}

/// A failure to listen on an address. It is worded as in Go's `net` package, because operators search for that text:
/// `listen tcp 127.0.0.1:2379: bind: address already in use`.
public struct ListenError: Error, Sendable, Equatable, CustomStringConvertible {
    public var address: ListenAddress
    public var description: String

    init(_ address: ListenAddress, _ error: any Error) {
        self.address = address
        let network: String
        let text: String
        switch address {
        case .tcp(let host, let port):
            network = "tcp"
            // Only `localhost` is shown resolved. A wildcard address is shown as the operator wrote it.
            let shown: String = host == "localhost" ? Listener.address(of: host) : host
            text = ListenAddress.tcp(host: shown, port: port).description
        case .unix(let path):
            network = "unix"
            text = path
        }
        let reason = NetworkErrorText.text(error)
        description = "listen \(network) \(text): bind: \(reason)"
    }
}
