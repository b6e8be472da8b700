internal import Dispatch
internal import Glibc
internal import Logging

/// `SIGUSR1` toggles debug messages in the log.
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
        /// The name in Go, as in etcd's log.
        var name: String
    }

    private static let caught = [
        Signal(number: SIGTERM, name: "terminated"), Signal(number: SIGINT, name: "interrupt"),
    ]

    private let sources: [any DispatchSourceSignal]

    /// From now on the signals only call `handler`, and writing to a closed socket is an error instead of a signal.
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

    /// Process 1 of a container is not terminated by a signal's default action, so it exits.
    func endProcess(by signal: Signal) -> Never {
        for source in sources { source.cancel() }
        if getpid() != 1 {
            Glibc.signal(signal.number, SIG_DFL)
            // To this thread: sources are cancelled asynchronously, and may still consume a signal to the process.
            var only: sigset_t = sigset_t()
            sigemptyset(&only)
            sigaddset(&only, signal.number)
            pthread_sigmask(SIG_UNBLOCK, &only, nil)
            raise(signal.number)
        }
        exit(0)
    }
}
