internal import Base
internal import Glibc
internal import Logging
internal import MartletMemberCore
internal import MartletPlatformLinux
package import MartletServerCore
internal import Platform

/// Runs a member as the whole process. It handles signals, notifies the service manager, and chooses the exit code.
struct ServerProcess {
    /// How long a shutdown waits for open calls to finish.
    private static let drain: Duration = .seconds(5)

    let configuration: ServerConfiguration
    let threshold: LogThreshold
    let logger: Logger
    let audit: AuditLog?

    private enum Event: Sendable {
        case member(MemberServer.Event)
        case signal(TerminationSignals.Signal)
        case ended(Result<MemberServer.End, any Error>)
    }

    func run() async {
        let (events, continuation): (AsyncStream<Event>, AsyncStream<Event>.Continuation) = AsyncStream.makeStream()
        // Catch signals before the first thread starts, so that no signal terminates the process during startup.
        let signals: TerminationSignals = TerminationSignals { continuation.yield(.signal($0)) }
        let debugSignal: DebugSignal = DebugSignal(threshold, logger: logger)
        defer { withExtendedLifetime(debugSignal) {} }
        FreeMemory.returnRegularly()
        var server: MemberServer = MemberServer(configuration, allowance: allowance(), logger: logger) {
            continuation.yield(.member($0))
        }
        if let audit { server.audit = { audit.append($0) } }
        let serving: Task<Void, Never> = Task { [server] in
            do { continuation.yield(.ended(.success(try await server.run()))) } catch {
                continuation.yield(.ended(.failure(error)))
            }
        }
        let starting: Task<Void, Never> = Task { await ServiceManager.extendStart() }
        var hasOpened: Bool = false
        var received: TerminationSignals.Signal?
        for await event in events {
            if case .ended = event { audit?.close() }
            switch event {
            case .member(.opening): hasOpened = true
            case .member(.ready):
                starting.cancel()
                await starting.value
                announce()
            case .member(.stopping): ServiceManager.notify(.stopping)
            case .member(.failed(let error)):
                // Exit without waiting for a clean shutdown, because the disk may hang.
                logger.critical("member failed", metadata: ["error": "\(error)"])
                audit?.close(within: 1)
                exit(1)
            case .signal(let signal) where !hasOpened:
                logger.info(
                    "received signal; shutting down before the member has started",
                    metadata: ["signal": "\(signal.name)"])
                signals.endProcess(by: signal)
            case .signal(let signal) where received == nil:
                logger.info("received signal; shutting down", metadata: ["signal": "\(signal.name)"])
                received = signal
                serving.cancel()
            case .signal: break
            case .ended(.success):
                if let received { signals.endProcess(by: received) }
                exit(0)
            case .ended(.failure(let error as MemberError)) where error.kind == .removed:
                // A removed member exits with code 0, so that systemd or Kubernetes does not restart it.
                logger.error("\(error)")
                exit(0)
            case .ended(.failure(let error)):
                logger.critical("failed to start etcd", metadata: ["error": "\(error)"])
                exit(1)
            }
        }
    }

    /// Returns the resources that the member may use, which here are all processors and all file descriptors of the
    /// process.
    private func allowance() -> MemberServer.Allowance {
        let fileLimit: Int = OpenFileLimit.raise()
        let urls: Int =
            configuration.listenClientURLs.count + configuration.listenClientHTTPURLs.count
            + configuration.listenMetricsURLs.count
        return MemberServer.Allowance(eventLoops: Parallelism.threads, drain: Self.drain) {
            () throws(ValueError) in
            // Each event loop has a copy of each listening socket.
            let openFiles: Int = ProcessStatistics.current().openDescriptors + urls * Parallelism.threads
            return try ConnectionBudget(fileLimit: fileLimit, openFiles: openFiles)
        }
    }

    private func announce() {
        // Print the hint only with the console format: programs that read a JSON log through a terminal expect only
        // JSON.
        if let note = configuration.firstSteps, configuration.logFormat == "console", OutputFile.errors.isTerminal {
            OutputFile.errors.write(note)
        }
        ServiceManager.notify(.ready)
    }
}

extension ServerConfiguration {
    /// A two-line hint for an operator at a terminal, with the client endpoint and a first command to try. It is nil if
    /// the member has no TCP client URL.
    package var firstSteps: String? {
        guard let url = listenClientURLs.first(where: { !$0.isUnixSocket }) else { return nil }
        let host = ["0.0.0.0", "::"].contains(url.host) ? "localhost" : url.host
        let endpoint = "\(url.isSecure ? "https" : "http")://\(host.contains(":") ? "[\(host)]" : host):\(url.port)"
        return """

            Martlet \(Version.martlet) serves clients at \(endpoint). Ctrl-C stops it.
            Try: martletctl --endpoints \(endpoint) put greeting hello

            """
    }
}
