internal import Logging
internal import MartletClient
internal import MartletCommandSupport
internal import MartletEtcdProto
internal import MartletPlatformLinux
internal import SwiftProtobuf
internal import Synchronization

/// The context in which a `ClientCommand` runs: the global flags, the client that they describe, and the printer for
/// responses.
final class Session: Sendable {
    let globals: Globals
    let printer: Printer
    let hasCommandTimeout: Bool
    /// The number of operands before `--`, or nil if there is no `--`.
    let terminator: Int?
    /// The client settings and the client. Both are created on first use, because creating them may prompt for a
    /// password. A command can thus check its arguments and read its input before that prompt.
    private let made: Mutex<(settings: EtcdClient.Configuration, client: EtcdClient?)?> = Mutex(nil)

    init(_ globals: Globals, _ invocation: Invocation) throws {
        try globals.requireEffect(of: invocation)
        self.globals = globals
        printer = Printer(format: try OutputFormat(named: globals.writeOut), isHex: globals.hex)
        hasCommandTimeout = invocation.has("command-timeout")
        terminator = invocation.terminator
    }

    var settings: EtcdClient.Configuration {
        get throws {
            if let known = made.withLock({ $0?.settings }) { return known }
            let settings: EtcdClient.Configuration = try readSettings()
            made.withLock { $0 = (settings, nil) }
            return settings
        }
    }

    var client: EtcdClient {
        get throws {
            if let known = made.withLock({ $0?.client }) { return known }
            let client: EtcdClient = try start(settings)
            made.withLock { $0?.client = client }
            return client
        }
    }

    /// Starts a client for a single endpoint. It logs only errors, because the commands that examine each member report
    /// failures themselves.
    func client(at endpoint: String) throws -> EtcdClient {
        var settings: EtcdClient.Configuration = try settings
        settings.endpoints = [endpoint]
        return try start(settings, logLevel: .error)
    }

    /// Creates and starts a client, which runs until the process ends.
    func start(_ settings: EtcdClient.Configuration, logLevel: Logger.Level = .warning) throws -> EtcdClient {
        var logger: Logger = Logger(label: "martletctl") { StreamLogHandler.standardError(label: $0) }
        logger.logLevel = globals.debug ? .debug : logLevel
        logger.debug("connecting", metadata: ["endpoints": "\(settings.endpoints)"])
        let client: EtcdClient = try EtcdClient(settings, logger: logger)
        Task { await client.run() }
        return client
    }

    func call<Response: Message>(
        _ method: String, _ request: some Message, as kind: CallKind, failure: CommandFailure.Code = .failed
    ) async throws -> Response {
        do { return try await client.call(method, request, as: kind) } catch let error as ClientError {
            throw CommandFailure(error, failure)
        }
    }

    /// Returns the endpoints from the flags or, if `ofCluster` is set, the client URLs of all members.
    func endpoints(ofCluster: Bool) async throws -> [String] {
        guard ofCluster else { return try settings.endpoints }
        do { return try await client.members().flatMap(\.clientURLs) } catch {
            throw CommandFailure(.failed, "failed to fetch endpoints from etcd cluster member list: \(error)")
        }
    }

    /// A client configuration with only the timeouts and size limits from the flags, and without endpoints, TLS or
    /// credentials.
    var limits: EtcdClient.Configuration {
        var settings: EtcdClient.Configuration = EtcdClient.Configuration()
        settings.timeout = globals.commandTimeout.duration
        if !hasCommandTimeout { settings.timeout = max(settings.timeout, globals.dialTimeout.duration) }
        let interval: Duration = globals.keepaliveTime.duration
        settings.keepaliveInterval = interval > .zero ? max(interval, .seconds(10)) : nil
        if globals.keepaliveTimeout.duration > .zero { settings.keepaliveTimeout = globals.keepaliveTimeout.duration }
        if globals.maxRequestBytes > 0 { settings.maxRequestBytes = Int(globals.maxRequestBytes) }
        if globals.maxRecvBytes > 0 { settings.maxResponseBytes = Int(globals.maxRecvBytes) }
        return settings
    }

    private func readSettings() throws -> EtcdClient.Configuration {
        var settings: EtcdClient.Configuration = limits
        settings.endpoints = globals.discoverySrv.isEmpty ? globals.endpoints.values : try discover()
        for (flag, path) in [("cert", globals.cert), ("key", globals.key), ("cacert", globals.cacert)] where path == ""
        {
            throw CommandFailure(.arguments, "empty string is passed to --\(flag) option")
        }
        var tls: EtcdClient.TLS = EtcdClient.TLS(
            trustedAuthoritiesFile: globals.cacert, certificateFile: globals.cert, keyFile: globals.key)
        tls.unsafeSkipsVerification = globals.insecureSkipTlsVerify
        if !globals.insecureDiscovery.isOn, !globals.discoverySrv.isEmpty { tls.serverName = globals.discoverySrv }
        if globals.cacert ?? globals.cert ?? globals.key ?? tls.serverName != nil || tls.unsafeSkipsVerification
            || !globals.insecureTransport.isOn
        {
            settings.tls = tls
        }
        settings.credentials =
            globals.authJwtToken.isEmpty
            ? try Self.credentials(globals.user, globals.password, prompt: "Password: ") : .token(globals.authJwtToken)
        return settings
    }

    static func credentials(_ user: String, _ password: String, prompt: String) throws -> EtcdClient.Credentials? {
        if user.isEmpty { return nil }
        if !password.isEmpty { return .password(user: user, password: password) }
        let (name, given): (String, String?) = user.splitAtColon
        return .password(user: name, password: try given ?? StandardInput.password(prompt))
    }

    private func discover() throws -> [String] {
        let suffix: String = globals.discoverySrvName.isEmpty ? "" : "-\(globals.discoverySrvName)"
        var found: [String] = []
        var reasons: [String] = []
        for (service, scheme) in [("etcd-client-ssl", "https"), ("etcd-client", "http")]
        where scheme == "https" || globals.insecureDiscovery.isOn {
            do {
                found += try NameService.serviceRecords(of: "_\(service)\(suffix)._tcp.\(globals.discoverySrv)").map {
                    "\(scheme)://\($0.target.hasSuffix(".") ? $0.target.dropLast() : $0.target[...]):\($0.port)"
                }
            } catch {
                reasons.append("\(error)")
            }
        }
        guard !found.isEmpty else {
            throw CommandFailure(.failed, "dns lookup errors: \(reasons.joined(separator: "; "))")
        }
        return found
    }
}

extension String {
    /// The parts of `name:password`. The split works on Unicode scalars, because a password may begin with a combining
    /// mark, which would merge with the colon.
    var splitAtColon: (String, String?) {
        guard let colon = unicodeScalars.firstIndex(of: ":") else { return (self, nil) }
        return (String(unicodeScalars[..<colon]), String(unicodeScalars[colon...].dropFirst()))
    }
}
