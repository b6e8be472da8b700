internal import Dispatch
internal import Glibc
internal import Logging

/// Installs a handler for `SIGUSR1` that toggles debug messages in the log.
struct DebugSignal {
    private let source: any DispatchSourceSignal

    init(_ threshold: LogThreshold, logger: Logger) {
        signal(SIGUSR1, SIG_IGN)
        source = DispatchSource.makeSignalSource(signal: SIGUSR1)
        source.setEventHandler {
            let level = threshold.toggleDebugging()
            logger.notice("changed the log level", metadata: ["log-level": "\(level)"])
        }
        source.resume()
    }
}

/// Catches termination signals, and raises the same signal again after the shutdown. So the parent process sees that
/// the signal ended the process, as with etcd.
struct TerminationSignals {
    struct Signal: Sendable {
        var number: Int32
        /// The signal's name in Go, which is how etcd's log shows it.
        var name: String
    }

    private static let caught = [
        Signal(number: SIGTERM, name: "terminated"), Signal(number: SIGINT, name: "interrupt"),
    ]

    private let sources: [any DispatchSourceSignal]

    /// Installs the handlers. From then on `SIGTERM` and `SIGINT` only call `handler`, and writing to a closed socket
    /// returns an error instead of raising `SIGPIPE`.
    init(handler: @escaping @Sendable (Signal) -> Void) {
        signal(SIGPIPE, SIG_IGN)
        sources = Self.caught.map { caught in
            // The default action would terminate the process before the source receives the signal.
            signal(caught.number, SIG_IGN)
            let source = DispatchSource.makeSignalSource(signal: caught.number)
            source.setEventHandler { handler(caught) }
            source.resume()
            return source
        }
    }

    /// Ends the process by raising `signal` with its default action. Process 1 of a container is not terminated that
    /// way, so it exits with code 0.
    func endProcess(by signal: Signal) -> Never {
        for source in sources { source.cancel() }
        if getpid() != 1 {
            Glibc.signal(signal.number, SIG_DFL)
            // Raise the signal on this thread: the dispatch sources are cancelled asynchronously, and could still
            // consume a signal sent to the process.
            var only: sigset_t = sigset_t()
            sigemptyset(&only)
            sigaddset(&only, signal.number)
            pthread_sigmask(SIG_UNBLOCK, &only, nil)
            raise(signal.number)
        }
        exit(0)
    }
}
