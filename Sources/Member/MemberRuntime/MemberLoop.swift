public import Base
public import Logging
internal import MartletAdmission
internal import MartletMVCC
public import MartletMemberCore
internal import MartletWAL
public import Platform
internal import RaftCore
internal import Synchronization

/// The platform services that a member uses.
public struct MemberPlatform: Sendable {
    public var disk: any Disk
    public var clock: any Clock
    public var threads: any Threads
    package var entropy: any Entropy
    package var passwords: any Passwords
    /// The key index of a snapshot received from a leader. The peer transport builds the index while it verifies the
    /// snapshot, and the member reuses it for the installation.
    public let received: ReceivedIndex = ReceivedIndex()

    package init(
        disk: any Disk, clock: any Clock, threads: any Threads, entropy: any Entropy, passwords: any Passwords
    ) {
        self.passwords = passwords
        self.disk = disk
        self.clock = clock
        self.threads = threads
        self.entropy = entropy
    }
}

/// A running member: its state machine, a thread that writes the WAL, and a thread that writes the backend file. Any
/// thread may call its methods. One thread at a time runs the state machine, and that may be the calling thread.
/// Responses are then delivered during the call.
public final class MemberLoop: PeerHost {
    private let worker: FlatCombiner<MemberDriver, LoopEvent>
    private let log: FlatCombiner<WALWriter, WALWork>
    private let inbox: LoopInbox
    private let network: (any PeerNetwork)?
    /// `stop()` blocks on this until the member has handed over its leadership.
    private let left: any Parking
    /// The member's state for other threads, updated each time the state machine has run.
    private let serving: ServingFlag
    public let memberID: MemberID
    public let clusterID: ClusterID

    /// Opens the data directory and starts the threads. The callbacks run on the thread that runs the member's state
    /// machine, and must not block.
    /// - Parameters:
    ///   - network: the connection to the other members; nil for a cluster that has none.
    ///   - onReady: called once when the member has published its attributes and may serve clients.
    ///   - onFailure: called once when the member cannot continue; the process should end.
    ///   - onRemoved: called once when the member has been removed from its cluster; it should be stopped.
    /// - Throws: why the member cannot start.
    public static func start(
        _ configuration: MemberConfiguration, on platform: MemberPlatform, network: (any PeerNetwork)? = nil,
        logger: Logger, onReady: @escaping @Sendable () -> Void, onFailure: @escaping @Sendable (MemberError) -> Void,
        onRemoved: @escaping @Sendable () -> Void = {}
    ) throws(MemberError) -> MemberLoop {
        try start(
            open(configuration, on: platform, logger: logger), configuration, on: platform, network: network,
            logger: logger, onReady: onReady, onFailure: onFailure, onRemoved: onRemoved)
    }

    /// Starts the threads of a member whose data directory has been opened.
    public static func start(
        _ opened: BootstrappedMember, _ configuration: MemberConfiguration, on platform: MemberPlatform,
        network: (any PeerNetwork)? = nil, logger: Logger, onReady: @escaping @Sendable () -> Void,
        onFailure: @escaping @Sendable (MemberError) -> Void, onRemoved: @escaping @Sendable () -> Void = {}
    ) throws(MemberError) -> MemberLoop {
        do throws(DiskError) {
            return try MemberLoop(
                configuration, platform, network, logger, opened.restored, opened.files, onReady: onReady,
                onFailure: onFailure, onRemoved: onRemoved)
        } catch {
            throw MemberError(.disk, "cannot start a thread: \(error)")
        }
    }

    /// How long to wait for another process to release the data directory.
    private static let lockTimeout: Duration = .seconds(10)
    private static let lockRetryInterval: Duration = .milliseconds(50)

    /// Opens a data directory and reads the member's state; starts no threads.
    /// - Parameter checkForcedStart: called before a forced start removes the other members.
    /// - Throws: why the member cannot start.
    package static func open(
        _ configuration: MemberConfiguration, on platform: MemberPlatform, logger: Logger,
        checkForcedStart: Bootstrapper.ForcedStartCheck? = nil
    ) throws(MemberError) -> BootstrappedMember {
        var raftLogger = logger
        raftLogger[metadataKey: "logger"] = "raft"
        let sink = LogSink(level: .info) { [raftLogger] level, text in
            raftLogger.log(level: level.loggerLevel, "\(text)")
        }
        var opener = Bootstrapper(
            configuration, disk: platform.disk, clock: platform.clock, seed: platform.entropy.random(),
            passwords: platform.passwords, raftLog: sink)
        opener.checkForcedStart = checkForcedStart
        let deadline = platform.clock.now() + lockTimeout
        let parker = platform.threads.makeParker()
        var warned = false
        while true {
            do throws(MemberError) {
                let result = try opener.open()
                for line in opener.lines { logger.write(line) }
                return BootstrappedMember(restored: result.0, files: result.1)
            } catch {
                guard error.kind == .inUse, platform.clock.now() < deadline else {
                    for line in opener.lines { logger.write(line) }
                    throw error
                }
                if !warned { logger.warning("waiting for the data directory", metadata: ["reason": "\(error)"]) }
                warned = true
                parker.park(until: platform.clock.now() + lockRetryInterval)
            }
        }
    }

    private init(
        _ configuration: MemberConfiguration, _ platform: MemberPlatform, _ network: (any PeerNetwork)?,
        _ logger: Logger, _ restored: RestoredMember, _ files: OpenFiles, onReady: @escaping @Sendable () -> Void,
        onFailure: @escaping @Sendable (MemberError) -> Void, onRemoved: @escaping @Sendable () -> Void
    ) throws(DiskError) {
        memberID = restored.localID
        clusterID = restored.clusterID
        self.network = network
        let left = platform.threads.makeParker()
        self.left = left
        let core = Member(
            restored, configuration: configuration, now: platform.clock.now(),
            unixMilliseconds: platform.clock.unixMilliseconds())
        let inbox = LoopInbox()
        let serving = ServingFlag()
        self.serving = serving
        // SAFETY: the worker takes ownership of the driver; there is no other reference.
        nonisolated(unsafe) let driver = try MemberDriver(
            core, files, configuration, platform, logger, network: network, inbox: inbox, serving: serving,
            onReady: onReady, onFailure: onFailure, onRemoved: onRemoved, onLeft: { left.unpark() })
        log = driver.logThread
        worker = try FlatCombiner(
            named: "member", limit: ClientLimits.mailboxEvents, threads: platform.threads, clock: platform.clock,
            state: driver
        ) { driver, batch, taker in driver.iterate(&batch, taker) }
        self.inbox = inbox
        inbox.open(worker)
    }

    /// Submits requests, all of them or none; responses go to `sink`, some perhaps before the call returns.
    /// - Parameter isIdle: the caller has no other work until it has the responses. If the disk is fast, the call then
    ///   also writes and syncs the log for them, which avoids waking a thread.
    /// - Returns: false when the member's queue is full. The caller then refuses the requests with
    ///   `EtcdError.tooManyRequests`.
    public func submit(_ requests: [ClientRequest], sink: any ResponseSink, isIdle: Bool) -> Bool {
        guard isIdle else { return worker.offer(.requests(requests, sink: sink)) }
        guard worker.offer(.requests(requests, sink: sink), as: .idle) else { return false }
        finishAsIdle()
        return true
    }

    /// Submits requests for a caller that has other work, and therefore does not sync the log itself.
    public func submit(_ requests: [ClientRequest], sink: any ResponseSink) -> Bool {
        submit(requests, sink: sink, isIdle: false)
    }

    /// Requests the member's metrics. `body` is called on the thread that runs the state machine, perhaps before this
    /// method returns.
    /// - Returns: false when the member's queue is full or the member has stopped; `body` is then never called.
    @discardableResult
    public func withStatistics(_ body: @escaping @Sendable (MemberStatistics) -> Void) -> Bool {
        worker.offer(.member(.statistics(body)))
    }

    /// Whether the member serves clients. It does not while it catches up after its start, while it is quarantined for
    /// wrong or damaged data, or while it stops.
    public var servesClients: Bool { serving.state.servesClients }

    /// The member's state as of the last run of its state machine.
    public var currentState: MemberState { serving.state }

    /// Passes the member a message from a peer, or news about a peer, from the network.
    /// - Parameter isIdle: whether the caller has no other work. It then sends the resulting messages at once.
    /// - Returns: false if the report was dropped because the member's queue is full or the member has stopped. Only
    ///   reports whose `mayGetLost` is true are dropped.
    @discardableResult
    public func report(_ report: PeerReport, isIdle: Bool) -> Bool {
        let load: CallerLoad = isIdle ? .idle : .busy
        if report.mayGetLost {
            guard worker.offer(.member(.peer(report)), as: load) else { return false }
        } else {
            worker.post(.member(.peer(report)), as: load)
        }
        if isIdle { finishAsIdle() }
        return true
    }

    /// Writes and syncs the WAL on the calling thread, which has no other work. New entries are sent to the peers
    /// before the sync begins. Messages that depend on the sync are sent right after it, without waiting for the event
    /// loop.
    private func finishAsIdle() {
        network?.flush()
        log.runDeferred()
        network?.flush()
    }

    /// Transfers leadership, handles the queued events, syncs the log, commits the backend file and closes both. Must
    /// be called once.
    public func stop() {
        worker.post(.leave)
        left.park(until: nil)
        worker.stop(quiesce: { $0.stopThreads() }, finish: { $0.finish() })
        inbox.close()
    }
}

/// The member's state, readable by all threads.
final class ServingFlag: Sendable {
    private let bits: Atomic<UInt16> = Atomic(MemberState(.replaying).bits)
    var state: MemberState { MemberState(bits: bits.load(ordering: .relaxed)) }
    func set(_ state: MemberState) { bits.store(state.bits, ordering: .relaxed) }
}

/// An event that is queued for the member's state machine.
enum LoopEvent: Sendable {
    case requests([ClientRequest], sink: any ResponseSink)
    case member(MemberEvent)
    /// Leadership is to be transferred, because the member is going to stop.
    case leave
}

/// Passes the results of the member's helper threads to its state machine. The threads start before the state machine
/// runs, so early results are queued here.
final class LoopInbox: Sendable {
    private enum State {
        case waiting([LoopEvent])
        case open(FlatCombiner<MemberDriver, LoopEvent>)
        case closed
    }

    private let state = Mutex(State.waiting([]))

    func open(_ worker: FlatCombiner<MemberDriver, LoopEvent>) {
        let early = state.withLock { state -> [LoopEvent] in
            guard case .waiting(let events) = state else { preconditionFailure("opened twice") }
            state = .open(worker)
            return events
        }
        for event in early { worker.post(event) }
    }

    func close() { state.withLock { $0 = .closed } }

    /// Passes a helper thread's result to the member's state machine. A result is never refused, because their number
    /// is bounded by the jobs that the threads were given.
    func post(_ event: LoopEvent, at place: IterationPlace) {
        let worker = state.withLock { state -> FlatCombiner<MemberDriver, LoopEvent>? in
            switch state {
            case .waiting(let events):
                state = .waiting(events + [event])
                return nil
            case .open(let worker): return worker
            case .closed: return nil
            }
        }
        worker?.post(event, at: place)
    }
}

extension LogLevel {
    fileprivate var loggerLevel: Logger.Level {
        switch self {
        case .debug: .debug
        case .info: .info
        case .warning: .warning
        case .error: .error
        }
    }
}
