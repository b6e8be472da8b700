internal import Base
@_exported public import MartletDialing
package import MartletPlatformLinux
package import NIOCore
package import NIOPosix

extension ClientBootstrap {
    /// Connects to the first address of `host` that accepts. NIO's own resolver has one queue for an event loop, so
    /// that the slow name of a dead peer would delay the connections to all others.
    /// - Parameters:
    ///   - eventLoop: the bootstrap's.
    ///   - traffic: nil for connections that take no forward proxy.
    ///   - prepare: replaces the bootstrap's initializer.
    package func dial(
        _ host: String, port: Int, on eventLoop: any EventLoop, for traffic: ForwardProxy.Traffic? = nil,
        names: NameService = .system, proxy: ForwardProxy? = .ofProcess,
        prepare: @escaping @Sendable (any Channel) -> EventLoopFuture<Void> = { $0.eventLoop.makeSucceededVoidFuture() }
    ) -> EventLoopFuture<any Channel> {
        do {
            if let traffic, let proxy, try proxy.carries(traffic, to: host, port: port) {
                let bootstrap = connectTimeout(ForwardProxy.tunnelTimeout)
                return bootstrap.dial(proxy.host, port: proxy.port, on: eventLoop, names: names) { channel in
                    prepare(channel).flatMapThrowing { try proxy.tunnel(channel, to: host, port: port) }
                }.flatMapErrorThrowing { error in
                    // Of another type, so that the proxy's refusal does not pass for the end of a peer.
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

    /// An address of `host` that accepts connections, for a library that takes no resolver. Blocks.
    package static func address(of host: String, accepting port: Int) throws -> String {
        if IPAddress.isValid(host) { return host }
        let all: [String] = try NameService.system.addresses.wait(for: host)
        if all.count == 1 { return all[0] }
        let loop: any EventLoop = MultiThreadedEventLoopGroup.singleton.next()
        return try ClientBootstrap(group: loop).resolver(FoundAddresses(all: loop.makeSucceededFuture(all)))
            .connect(host: host, port: port).map { channel in
                defer { channel.close(promise: nil) }
                return channel.remoteAddress?.ipAddress ?? all[0]
            }.wait()
    }
}

/// One lookup has the addresses of both families. NIO begins with the answer to its AAAA query and then alternates, so
/// that answer has the family of the first address, which is the one that Go begins with.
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
            // A line of the hosts file may name a zone that this machine lacks.
            let found: [SocketAddress] = texts.compactMap { try? SocketAddress(ipAddress: $0, port: port) }
            return found.filter { ($0.protocol == found[0].protocol) == ofFirstFamily }
        }
    }
}
