internal import Base
internal import FoundationEssentials
internal import Glibc
internal import Logging
internal import MartletAdmission
internal import MartletConnections
internal import MartletHTTP2
internal import MartletPlatformLinux
internal import MartletProxy
internal import MartletServerCore
internal import MartletTLS
internal import NIOCore
internal import NIOPosix
internal import Platform

/// Runs a TCP gateway or a gRPC proxy as the whole process. Neither has state to save, so a signal ends the process at
/// once.
struct ProxyProcess {
    private let flags: ProxyFlags
    private let logger: Logger
    private let group: MultiThreadedEventLoopGroup = MultiThreadedEventLoopGroup(
        numberOfThreads: Parallelism.threads)
    private let system: SystemAuthorities = SystemAuthorities(
        disk: LinuxDisk(), environment: ProcessInfo.processInfo.environment)

    static func run(_ role: ProxyFlags.Role, _ words: ArraySlice<String>) async -> Never {
        do {
            let flags: ProxyFlags = try ProxyFlags(role, words)
            if flags.wantsHelp {
                OutputFile.output.write(flags.help)
                exit(0)
            }
            let (received, sink):
                (AsyncStream<TerminationSignals.Signal>, AsyncStream<TerminationSignals.Signal>.Continuation) =
                    AsyncStream.makeStream()
            let signals: TerminationSignals = TerminationSignals { sink.yield($0) }
            FreeMemory.returnRegularly()
            let handler: ZapLogHandler = ZapLogHandler(
                writer: LogFileWriter(outputs: [.errors]), format: .json,
                threshold: LogThreshold(flags.isOn("debug") ? .debug : .info))
            let process: ProxyProcess = ProxyProcess(flags: flags, logger: Logger(label: "martlet") { _ in handler })
            let service: AnyObject =
                role == .gateway ? try await process.startGateway() : try await process.startProxy()
            ServiceManager.notify(.ready)
            for await signal in received { withExtendedLifetime(service) { signals.endProcess(by: signal) } }
        } catch {
            OutputFile.errors.write("Error: \(NetworkErrorText.text(error))\n")
        }
        exit(1)
    }

    /// Returns the limit on client connections that the process's limit on open files allows.
    /// - Parameter descriptors: the number of file descriptors that each connection takes.
    private func limit(descriptors: Int) throws -> ConnectionLimit {
        let budget: ConnectionBudget = try ConnectionBudget(
            fileLimit: OpenFileLimit.raise(), openFiles: ProcessStatistics.current().openDescriptors)
        return ConnectionLimit(maximum: (budget.clients + budget.peers) / descriptors, logger: logger)
    }

    private func startGateway() async throws -> TCPGateway {
        var (targets, areDiscovered): ([TCPGateway.Target], Bool) = try flags.targets(isSecure: false)
        if areDiscovered, !flags.isOn("insecure-discovery") {
            var settings: TLSSettings = TLSSettings()
            settings.trustedCAFile = flags.text("trusted-ca-file")
            settings.serverName = flags.text("discovery-srv")
            let tls: ClientTLS = try ClientTLS(
                settings, offering: ["h2"], disk: LinuxDisk(), system: system, logger: logger)
            for target in exchange(&targets, with: []) {
                do {
                    try await target.verify(by: tls, on: group.next())
                    targets.append(target)
                } catch {
                    logger.warning(
                        "left out a discovered endpoint",
                        metadata: ["address": "\(target.url.address)", "error": "\(NetworkErrorText.text(error))"])
                }
            }
            guard !targets.isEmpty else { throw ValueError("no discovered endpoint has a certificate for the domain") }
        }
        if let socket = targets.first(where: \.url.isUnixSocket) {
            throw ValueError("\(socket.url): a gateway's endpoints are TCP")
        }
        let gateway: TCPGateway = TCPGateway(
            targets, retryDelay: TimeAmount(flags.duration("retry-delay") ?? .seconds(300)), logger: logger)
        try await gateway.serve(at: flags.url(flags.text("listen-addr")), group: group, limit: limit(descriptors: 2))
        logger.info(
            "ready to proxy client requests", metadata: ["endpoints": .array(targets.map { "\($0.url.address)" })])
        return gateway
    }

    private func startProxy() async throws -> GRPCProxy {
        var dialling: TLSSettings = TLSSettings()
        dialling.certificateFile = flags.text("cert")
        dialling.keyFile = flags.text("key")
        dialling.trustedCAFile = flags.text("cacert")
        dialling.trustsAllServers = flags.isOn("insecure-skip-tls-verify")
        if let name = try CertificateNames(file: dialling.certificateFile)?.commonName, !name.isEmpty {
            throw ValueError("cert has non empty Common Name (\(name)): every client of the proxy would be that user")
        }
        let isSecure: Bool = dialling.trustsAllServers || !(dialling.certificateFile + dialling.trustedCAFile).isEmpty
        let endpoints: Endpoints = Endpoints(
            try flags.targets(isSecure: isSecure).all.map(\.url),
            tls: try ClientTLS(dialling, offering: ["h2"], disk: LinuxDisk(), system: system, logger: logger),
            http1TLS: try ClientTLS(dialling, disk: LinuxDisk(), system: system, logger: logger))
        let address: ServerURL = try flags.url(flags.text("listen-addr"))
        let tls: ServerTLS? = try serverTLS(host: address.host, offering: ["h2", "http/1.1"])
        let proxy: GRPCProxy = GRPCProxy(
            try settings(), endpoints, group: group, limit: try limit(descriptors: 1), logger: logger)
        try await proxy.serve(at: address, tls: tls)
        logger.info("listening for gRPC proxy client requests", metadata: ["address": "\(address.address)"])
        if !flags.text("metrics-addr").isEmpty {
            let url: ServerURL = try flags.url(flags.text("metrics-addr"))
            guard tls != nil || !url.isSecure else { throw ValueError("--metrics-addr with https needs --cert-file") }
            try await proxy.servePages(
                at: url, tls: url.isSecure ? serverTLS(host: address.host, offering: ["http/1.1"]) : nil)
        }
        logger.info("started gRPC proxy", metadata: ["address": "\(address.address)"])
        return proxy
    }

    private func settings() throws -> GRPCProxy.Settings {
        var settings: GRPCProxy.Settings = GRPCProxy.Settings()
        settings.namespace = flags.text("namespace")
        settings.advertised = flags.text("advertise-client-url")
        settings.resolverPrefix = flags.text("resolver-prefix")
        settings.resolverSeconds = Int64(flags.number("resolver-ttl"))
        guard settings.resolverPrefix.isEmpty == (settings.resolverSeconds < 1),
            settings.resolverPrefix.isEmpty || !settings.advertised.isEmpty
        else { throw ValueError("--resolver-prefix, --resolver-ttl and --advertise-client-url go together") }
        settings.hostName = ProcessInfo.processInfo.hostName
        func time(_ name: String) -> TimeAmount? { flags.duration(name).map { TimeAmount($0) } }
        let never: TimeAmount = .hours(24 * 365 * 100)
        settings.syncInterval = time("endpoints-auto-sync-interval")
        if flags.number("max-send-bytes") > 0 { settings.maxRequestBytes = flags.number("max-send-bytes") }
        if flags.number("max-recv-bytes") > 0 { settings.client.maxMessageBytes = flags.number("max-recv-bytes") }
        if flags.number("max-concurrent-streams") > 0 {
            settings.server.maxConcurrentStreams = UInt32(flags.number("max-concurrent-streams"))
        }
        let memory: Int = ClientLimits.budget(
            flags.number("client-memory-bytes"), largestMessage: settings.maxRequestBytes)
        settings.server.memory = MemoryBudget(limit: memory)
        settings.server.keepaliveMinTime = time("grpc-keepalive-min-time") ?? .zero
        settings.server.keepaliveInterval = max(time("grpc-keepalive-interval") ?? never, .seconds(1))
        settings.server.keepaliveTimeout = time("grpc-keepalive-timeout") ?? never
        settings.client.connectTimeout = .seconds(2)
        settings.client.keepaliveInterval = time("dial-keepalive-time").map { max($0, .seconds(10)) }
        settings.client.keepaliveTimeout = time("dial-keepalive-timeout") ?? never
        return settings
    }

    private func serverTLS(host: String, offering protocols: [String]) throws -> ServerTLS? {
        var settings: TLSSettings = TLSSettings()
        settings.flags = .clients
        settings.certificateFile = flags.text("cert-file")
        settings.keyFile = flags.text("key-file")
        settings.trustedCAFile = flags.text("trusted-ca-file")
        settings.revocationListFile = flags.text("client-crl-file")
        guard settings.revocationListFile.isEmpty || settings.verifiesClients else {
            throw ValueError(
                "--client-crl-file has no effect, because nobody needs a certificate: set --trusted-ca-file, "
                    + "or drop the list")
        }
        settings.cipherSuites = flags.list("listen-cipher-suites")
        if !flags.text("tls-min-version").isEmpty {
            settings.minimumVersion = try TLSProtocol(named: flags.text("tls-min-version"))
        }
        if !flags.text("tls-max-version").isEmpty {
            settings.maximumVersion = try TLSProtocol(named: flags.text("tls-max-version"))
        }
        if (settings.certificateFile + settings.keyFile).isEmpty, flags.isOn("auto-tls") {
            let years: Int = flags.number("self-signed-cert-validity")
            guard years > 0 else { throw ValueError("--self-signed-cert-validity must be at least 1") }
            let made: (certificate: String, key: String) = try SelfSignedCertificate.files(
                in: flags.text("data-dir") + "/fixtures/proxy", hosts: [host], years: years, disk: LinuxDisk(),
                clock: LinuxClock(),
                entropy: LinuxEntropy())
            (settings.certificateFile, settings.keyFile) = made
        }
        try settings.validate()
        if (settings.certificateFile + settings.keyFile + settings.trustedCAFile).isEmpty { return nil }
        return try ServerTLS(
            settings, offering: protocols, disk: LinuxDisk(), system: system, logger: logger)
    }
}
