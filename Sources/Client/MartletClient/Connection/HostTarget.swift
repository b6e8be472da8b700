#if os(Linux)
    internal import GRPCCore
    internal import GRPCNIOTransportHTTP2Posix
    internal import MartletPlatformLinux

    /// A host for ``NameService``. grpc-swift's own resolver has one queue for the process, in which a name without an
    /// answer blocks all other endpoints.
    struct HostTarget: ResolvableTarget, AsyncSequence, AsyncIteratorProtocol, Sendable {
        struct Factory: NameResolverFactory {
            func resolver(for target: HostTarget) -> NameResolver {
                NameResolver(names: RPCAsyncSequence(wrapping: target), updateMode: .pull, authority: target.authority)
            }
        }

        let host: String
        let port: Int
        /// The member's, also where `host` is a proxy.
        let authority: String

        func makeAsyncIterator() -> HostTarget { self }

        func next() async throws -> NameResolutionResult? {
            // A stream, so that the client's shutdown does not wait for the answer.
            let replies: AsyncStream<Result<[String], NameServiceError>> = AsyncStream { replies in
                NameService.system.addresses.ask(host) { replies.yield($0) }
            }
            for await reply in replies {
                let found: [String] = try reply.mapError { RPCError(code: .internalError, message: "\($0)") }.get()
                let addresses: [SocketAddress] = found.map {
                    $0.contains(":") ? .ipv6(host: $0, port: port) : .ipv4(host: $0, port: port)
                }
                return NameResolutionResult(endpoints: [.init(addresses: addresses)], serviceConfig: nil)
            }
            throw CancellationError()
        }
    }
#endif
