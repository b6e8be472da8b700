internal import Base
@_exported public import MartletDialing
package import MartletPlatformLinux
package import NIOCore
package import NIOPosix

extension ClientBootstrap {
    /// Connects to the first address of `host` that accepts the connection. The host is resolved by `names`, because
    /// NIO's own resolver has one queue per event loop, where a slow lookup of a dead peer would delay the connections
    /// to all other peers.
    /// - Parameters:
    ///   - eventLoop: the event loop of this bootstrap.
    ///   - traffic: the kind of traffic, or nil if the connection must not use a forward proxy.
    ///   - prepare: replaces the bootstrap's channel initializer.
    package func dial(
        _ host: String, port: Int, on eventLoop: any EventLoop, for traffic: ForwardProxy.Traffic? = nil,
        names: NameService = .system, proxy: ForwardProxy? = .fromEnvironment,
        prepare: @escaping @Sendable (any Channel) -> EventLoopFuture<Void> = { $0.eventLoop.makeSucceededVoidFuture() }
    ) -> EventLoopFuture<any Channel> {
        do {
            if let traffic, let proxy, try proxy.carries(traffic, to: host, port: port) {
                let bootstrap = connectTimeout(ForwardProxy.tunnelTimeout)
                return bootstrap.dial(proxy.host, port: proxy.port, on: eventLoop, names: names) { channel in
                    prepare(channel).flatMapThrowing { try proxy.tunnel(channel, to: host, port: port) }
                }.flatMapErrorThrowing { error in
                    // Change the error's type, so that a connection that the proxy refuses is not mistaken for a sign
                    // that the peer's process has exited.
                    throw ValueError("proxyconnect tcp: \(NetworkErrorText.text(error))")
                }
            }
        } catch {
            return eventLoop.makeFailedFuture(error)
        }
        let found: EventLoopPromise<[String]> = eventLoop.makePromise()
        if IPAddress.isValid(host) {
            found.succeed([host])
        } else {
            names.addresses.ask(host) { found.completeWith($0.mapError { $0 as any Error }) }
        }
        return channelInitializer(prepare).resolver(FoundAddresses(all: found.futureResult))
            .connect(host: host, port: port)
    }
}

/// A NIO resolver that answers both the A and the AAAA query from the result of a single lookup.
///
/// Go first dials the address family that a lookup lists first, while NIO first dials the AAAA answer and then
/// alternates. To match Go, the AAAA answer holds the addresses of the first family, even if that is IPv4.
private struct FoundAddresses: Resolver, Sendable {
    let all: EventLoopFuture<[String]>

    func initiateAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        addresses(port: port, ofFirstFamily: false)
    }

    func initiateAAAAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        addresses(port: port, ofFirstFamily: true)
    }

    func cancelQueries() {}

    private func addresses(port: Int, ofFirstFamily: Bool) -> EventLoopFuture<[SocketAddress]> {
        all.map { texts in
            // Skip addresses that do not parse: the hosts file may name an IPv6 zone that this machine lacks.
            let found: [SocketAddress] = texts.compactMap { try? SocketAddress(ipAddress: $0, port: port) }
            return found.filter { ($0.protocol == found[0].protocol) == ofFirstFamily }
        }
    }
}
