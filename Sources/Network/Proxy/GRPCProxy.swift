package import Base
internal import FoundationEssentials
package import Logging
internal import MartletAdmission
package import MartletConnections
internal import MartletEtcdProto
package import MartletHTTP2
package import MartletTLS
package import NIOCore
internal import NIOPosix
internal import SwiftProtobuf
internal import Synchronization

/// A proxy in front of a cluster, which merges the watches and keep-alives of its clients.
package final class GRPCProxy: Sendable {
    package struct Settings: Sendable {
        package var namespace: String = ""
        /// The client URL that the proxy advertises in `MemberList` responses. If it is empty, `MemberList` calls are
        /// forwarded to the cluster.
        package var advertised: String = ""
        package var hostName: String = ""
        /// The key prefix under which proxies register, so that each proxy can list all of them. An empty prefix turns
        /// registration off.
        package var resolverPrefix: String = ""
        package var resolverSeconds: Int64 = 0
        /// How often the endpoints are replaced by the members' client URLs, or nil to keep the configured endpoints.
        package var syncInterval: TimeAmount?
        package var maxRequestBytes: Int = 2 << 20
        package var server: HTTP2ServerConfiguration = HTTP2ServerConfiguration()
        package var client: ClientConfiguration = ClientConfiguration()

        package init() {}
    }

    private let group: any EventLoopGroup
    private let limit: ConnectionLimit
    private let server: GRPCServer
    private let counters: ProxyCounters
    private let installHTTP: @Sendable (any Channel) throws -> Void

    package init(
        _ settings: Settings, _ endpoints: Endpoints, group: any EventLoopGroup, limit: ConnectionLimit, logger: Logger
    ) {
        self.group = group
        self.limit = limit
        let counters: ProxyCounters = ProxyCounters()
        self.counters = counters
        counters.tlsFiles.withLock { $0.append(endpoints.tls.reload) }
        let boxes: [NIOLoopBoundBox<Upstream?>] = group.makeIterator().map { .makeEmptyBox(eventLoop: $0) }
        var client: ClientConfiguration = settings.client
        // The proxy's memory budget does not cover partly received responses from members. Give them a separate limit
        // of the same size, divided among the event loops.
        client.maxIncompleteBytes = settings.server.memory.parts.bytes / boxes.count
        let upstream: @Sendable (any EventLoop) -> Upstream = { [client] loop in
            guard let box = boxes.first(where: { $0.eventLoop === loop }) else {
                preconditionFailure("a loop of another group")
            }
            let upstream: Upstream = box.value ?? Upstream(endpoints, client, on: loop, logger: logger)
            box.value = upstream
            return upstream
        }
        let installHTTP: @Sendable (any Channel) throws -> Void = { channel in
            try channel.pipeline.syncOperations.addHTTP1Requests()
            let members: Upstream = upstream(channel.eventLoop)
            let pages = PageHandler { uri, respond in ProxyPages.answer(uri, members, counters, respond: respond) }
            try channel.pipeline.syncOperations.addHandler(pages)
        }
        self.installHTTP = installHTTP
        var configuration: HTTP2ServerConfiguration = settings.server
        configuration.maxMessageBytes = settings.maxRequestBytes
        server = GRPCServer(group: group, configuration: configuration, limit: limit, http1: installHTTP) {
            ProxyService(settings, upstream($0), counters, memory: settings.server.memory)
        }
        let loop: any EventLoop = group.next()
        loop.execute {
            if let interval = settings.syncInterval { Self.follow(endpoints, every: interval, upstream(loop), logger) }
            if !settings.resolverPrefix.isEmpty { settings.register(upstream(loop), logger) }
        }
    }

    package func serve(at url: ServerURL, tls: ServerTLS?) async throws {
        if let tls { counters.tlsFiles.withLock { $0.append(tls.reload) } }
        let security: GRPCServer.Security = tls.map { tls in .tls { try tls.install(on: $0) } } ?? .plain
        _ = try await server.bind(host: Listener.address(of: url.host), port: url.port, security: security).get()
    }

    /// Starts a listener at `url` that serves only the health and metrics pages.
    package func servePages(at url: ServerURL, tls: ServerTLS?) async throws {
        if let tls { counters.tlsFiles.withLock { $0.append(tls.reload) } }
        _ = try await Listener(group: group, limit: limit).bind(accepted: { [installHTTP] channel in
            try tls?.install(on: channel)
            try installHTTP(channel)
        }) { $0.bind(address: Listener.address(of: url.host), port: url.port) }.get()
    }

    private static func follow(
        _ endpoints: Endpoints, every interval: TimeAmount, _ upstream: Upstream, _ logger: Logger
    ) {
        upstream.loop.assumeIsolated().scheduleTask(in: interval) {
            upstream.call("Cluster/MemberList", Etcdserverpb_MemberListRequest.with { $0.linearizable = true }) {
                (result: Result<Etcdserverpb_MemberListResponse, GRPCStatus>) in
                switch result {
                case .success(let list):
                    // Learners are left out, because they may be at a distant site, and those of etcd refuse calls.
                    let urls: [ServerURL] = list.members.filter { !$0.isLearner }.flatMap(\.clientUrls)
                        .compactMap { try? ServerURL($0) }
                    if endpoints.replace(with: urls) {
                        logger.info("the endpoints have changed", metadata: ["endpoints": .array(urls.map { "\($0)" })])
                    }
                case .failure(let status):
                    logger.warning("cannot list the members", metadata: ["error": "\(status.message)"])
                }
                follow(endpoints, every: interval, upstream, logger)
            }
        }
    }
}

// A proxy registers under the key `PREFIX/ADDRESS`. The value is the JSON that etcd's proxies and Go's resolver read.
extension GRPCProxy.Settings {
    private var registry: Data { Data("\(namespace)\(resolverPrefix)/".utf8) }

    /// Builds a `MemberList` response that lists the registered proxies, or only this proxy if none is registered.
    /// Clients that take their endpoints from the list must not bypass the proxies.
    func members(_ upstream: Upstream, as caller: Caller, _ finish: @escaping (Etcdserverpb_MemberListResponse) -> Void)
    {
        func finishing(_ others: [Etcdserverpb_Member]) {
            let own: Etcdserverpb_Member = .with {
                $0.name = hostName
                $0.clientUrls = [advertised]
            }
            finish(.with { $0.members = others.isEmpty ? [own] : others })
        }
        if resolverPrefix.isEmpty { return finishing([]) }
        let range: Etcdserverpb_RangeRequest = .with {
            $0.key = registry
            $0.rangeEnd = registry.dropLast() + "0".utf8
        }
        upstream.call("KV/Range", range, as: caller) { (result: Result<Etcdserverpb_RangeResponse, GRPCStatus>) in
            finishing(
                ((try? result.get().kvs) ?? []).compactMap { entry in
                    guard let json = try? JSON.parse(entry.value), let address = json["Addr"]?.string else {
                        return nil
                    }
                    let name: String? = json["Metadata"]?.string.flatMap { try? JSON.parse($0.utf8) }?["name"]?.string
                    return .with {
                        $0.name = name ?? ""
                        $0.clientUrls = [address]
                    }
                })
        }
    }

    /// Registers this proxy under a lease, keeps the lease alive, and registers again whenever the lease is lost.
    fileprivate func register(_ upstream: Upstream, _ logger: Logger) {
        func retry(_ reason: String) {
            logger.warning("failed to register the proxy", metadata: ["error": "\(reason)"])
            upstream.loop.assumeIsolated().scheduleTask(in: .seconds(1)) { register(upstream, logger) }
        }
        func renew(_ lease: Etcdserverpb_LeaseGrantResponse) {
            upstream.loop.assumeIsolated().scheduleTask(in: .milliseconds(min(lease.ttl, 3600) * 300)) {
                upstream.call("Lease/LeaseKeepAlive", Etcdserverpb_LeaseKeepAliveRequest.with { $0.id = lease.id }) {
                    (result: Result<Etcdserverpb_LeaseKeepAliveResponse, GRPCStatus>) in
                    if (try? result.get().ttl) == 0 { retry("its lease has expired") } else { renew(lease) }
                }
            }
        }
        let metadata: JSON = .object([.init("name", .string(hostName))])
        let value: JSON = .object([
            .init("Op", .number("0")), .init("Addr", .string(advertised)), .init("Metadata", .string(metadata.text)),
        ])
        upstream.call("Lease/LeaseGrant", Etcdserverpb_LeaseGrantRequest.with { $0.ttl = resolverSeconds }) {
            (granted: Result<Etcdserverpb_LeaseGrantResponse, GRPCStatus>) in
            guard case .success(let lease) = granted else { return retry("\(granted)") }
            let put: Etcdserverpb_PutRequest = .with {
                $0.key = registry + advertised.utf8
                $0.value = Data(value.text.utf8)
                $0.lease = lease.id
            }
            upstream.call("KV/Put", put) { (result: Result<Etcdserverpb_PutResponse, GRPCStatus>) in
                if case .failure(let status) = result { return retry(status.message) }
                logger.info(
                    "registered session with lease", metadata: ["addr": "\(advertised)", "lease-ttl": "\(lease.ttl)"])
                renew(lease)
            }
        }
    }
}
