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

    /// Limits the unsent bytes that the kernel buffers for this socket. The default is up to 4 MiB. Such a backlog
    /// counts against the process's memory limit, delays short responses behind long ones, and hides a slow reader's
    /// progress. Does nothing for a Unix domain socket. Called on the channel's event loop.
    public func limitUnsentBytes() {
        try? syncOptions?.setOption(.tcpOption(NIOBSDSocket.Option(rawValue: TCP_NOTSENT_LOWAT)), value: 128 << 10)
    }
}
