internal import Glibc
public import NIOCore

extension Channel {
    /// Lets the system close the connection of a client that has disappeared: after 30 seconds without traffic it sends
    /// a probe every ten seconds, three times. Does nothing for a Unix domain socket. Called on the channel's event
    /// loop.
    public func enableTCPKeepalive() {
        guard let options = syncOptions else { return }
        try? options.setOption(.socketOption(.so_keepalive), value: 1)
        for (option, value) in [(TCP_KEEPIDLE, 30), (TCP_KEEPINTVL, 10), (TCP_KEEPCNT, 3)] as [(CInt, CInt)] {
            try? options.setOption(.tcpOption(NIOBSDSocket.Option(rawValue: option)), value: Int(value))
        }
    }
}
