package import Base
internal import Glibc
package import Logging
package import MartletConnections
package import MartletTLS
package import NIOCore
internal import NIOPosix
internal import Synchronization

/// Passes each TCP connection to one member, byte for byte.
package final class TCPGateway: Sendable {
    /// A member, with the priority and weight of its SRV record (RFC 2782).
    package struct Target: Sendable {
        package let url: ServerURL
        let priority: UInt16
        let weight: UInt16

        package init(_ url: ServerURL, priority: UInt16 = 0, weight: UInt16 = 0) {
            self.url = url
            self.priority = priority
            self.weight = weight
        }

        /// Throws unless the target completes a TLS handshake with a certificate that `tls` accepts. It does not matter
        /// whether the target would then serve a client without a certificate.
        package func verify(by tls: ClientTLS, on loop: any EventLoop) async throws {
            guard url.isSecure else { throw ValueError("it does not use TLS") }
            try await tls.ready(on: loop).get()
            let bootstrap: ClientBootstrap = ClientBootstrap(group: loop).connectTimeout(TCPGateway.connectTimeout)
            try await bootstrap.dial(url.host, port: url.port, on: loop).flatMap { channel in
                let verified: EventLoopPromise<Void> = loop.makePromise()
                // A channel that has already closed sends no event to new handlers, so watch its close future.
                channel.closeFuture.whenComplete { _ in verified.fail(ChannelError.eof) }
                do { try tls.install(on: channel, host: url.host, verified: verified) } catch { verified.fail(error) }
                return verified.futureResult.always { _ in channel.close(promise: nil) }
            }.get()
        }
    }

    private static let connectTimeout: TimeAmount = .seconds(2)
    /// The type of a TLS handshake record, which is the first byte that a TLS client sends.
    private static let tlsHandshake: UInt8 = 22

    private let targets: [Target]
    private let retryDelay: TimeAmount
    private let logger: Logger
    private let monitor: GatewayMonitor
    /// The round-robin counter, and for each failed target the time until which it is avoided.
    private let state: Mutex<(turn: Int, avoided: [Int: NIODeadline])> = Mutex((0, [:]))

    package init(_ targets: [Target], retryDelay: TimeAmount, logger: Logger) {
        self.targets = targets
        self.retryDelay = retryDelay
        self.logger = logger
        monitor = GatewayMonitor(targets.map(\.url), logger: logger)
    }

    package func serve(at url: ServerURL, group: any EventLoopGroup, limit: ConnectionLimit) async throws {
        _ = try await Listener(group: group, limit: limit).bind(
            options: {
                $0.childChannelOption(.autoRead, value: false).childChannelOption(.allowRemoteHalfClosure, value: true)
            },
            accepted: { [self] client in
                try client.pipeline.syncOperations.addHandler(
                    Forwarder { self.connect($0, client, to: self.order()[...]) })
            }
        ) { $0.bind(address: Listener.address(of: url.host), port: url.port) }.get()
    }

    /// Returns the indexes of the targets in the order to try them. Failed targets come last but are still tried,
    /// because all members may have been restarted.
    private func order() -> [Int] {
        let unfit: Set<Int> = monitor.unfit
        return state.withLock { state in
            state.turn += 1
            let now: NIODeadline = .now()
            func rank(_ index: Int) -> (Int, UInt16, Double, Int) {
                // This is a weighted random order: each target has the smallest draw with a probability proportional to
                // its weight.
                let draw: Double =
                    targets[index].weight == 0
                    ? .infinity : -log(Double.random(in: .ulpOfOne...1)) / Double(targets[index].weight)
                return (
                    unfit.contains(index) ? 2 : state.avoided[index] ?? now > now ? 1 : 0, targets[index].priority,
                    draw,
                    (index + state.turn) % targets.count
                )
            }
            return targets.indices.map { ($0, rank($0)) }.sorted { $0.1 < $1.1 }.map(\.0)
        }
    }

    private func connect(_ forwarder: Forwarder, _ client: any Channel, to rest: ArraySlice<Int>) {
        guard let index = rest.first else { return client.close(promise: nil) }
        let url: ServerURL = targets[index].url
        let bootstrap: ClientBootstrap = ClientBootstrap(group: client.eventLoop).connectTimeout(Self.connectTimeout)
            .channelOption(.autoRead, value: false).channelOption(.allowRemoteHalfClosure, value: true)
        bootstrap.dial(url.host, port: url.port, on: client.eventLoop)
            .assumeIsolated().whenComplete { [self] result in
                switch result {
                case .failure(let error):
                    avoid(index, because: NetworkErrorText.text(error))
                    connect(forwarder, client, to: rest.dropFirst())
                case .success(let member):
                    if state.withLock({ $0.avoided.removeValue(forKey: index) }) != nil {
                        logger.info("activated", metadata: ["address": "\(url.address)"])
                    }
                    let back: Forwarder = Forwarder { _ in }
                    guard (try? member.pipeline.syncOperations.addHandler(back)) != nil else {
                        member.close(promise: nil)
                        return client.close(promise: nil)
                    }
                    back.begin(from: member, to: client)
                    forwarder.begin(from: client, to: member)
                    forwarder.whenFirstByteIsRead { [self] byte in
                        guard byte == Self.tlsHandshake else { return monitor.add(client, member, at: index) }
                        // A member answers a TLS handshake in any state, so silence means that its process hangs.
                        client.eventLoop.assumeIsolated().scheduleTask(in: Self.connectTimeout) { [self] in
                            guard back.firstByte == nil, member.isActive else { return }
                            avoid(index, because: "it does not answer a TLS handshake")
                        }
                    }
                }
            }
    }

    private func avoid(_ index: Int, because reason: String) {
        guard state.withLock({ $0.avoided.updateValue(.now() + retryDelay, forKey: index) }) == nil else { return }
        logger.warning(
            "deactivated endpoint", metadata: ["address": "\(targets[index].url.address)", "error": "\(reason)"])
    }
}
