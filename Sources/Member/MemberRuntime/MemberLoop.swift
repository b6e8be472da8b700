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
    public var entropy: any Entropy
    public var passwords: any Passwords
    /// The key index of a received snapshot. It is shared with the network, which builds it when it checks the
    /// snapshot.
    public let received: ReceivedIndex = ReceivedIndex()

    public init(
        disk: any Disk, clock: any Clock, threads: any Threads, entropy: any Entropy, passwords: any Passwords
    ) {
        self.passwords = passwords
        self.disk = disk
        self.clock = clock
        self.threads = threads
        self.entropy = entropy
    }
}

/// A running member. It has the member's state machine, which one thread at a time runs, a thread that writes the WAL,
/// and a thread that writes the backend file. Any thread may call its methods. A call may run an iteration of the
/// member on the calling thread, and responses are delivered during that iteration.
public final class MemberLoop: PeerHost {
    private let worker: FlatCombiner<MemberDriver, LoopEvent>
    private let log: FlatCombiner<WALWriter, WALWork>
    private let inbox: LoopInbox
    private let network: (any PeerNetwork)?
    /// The parker on which `stop()` waits until the member has handed over its leadership.
    private let left: any Parking
    /// The member's state for other threads, updated in each iteration.
    private let serving: ServingFlag
    public let memberID: MemberID
    public let clusterID: ClusterID

    /// Opens the data directory and starts the threads.
    /// - Parameters:
    ///   - network: the connection to the other members; nil for a cluster that has none.
    ///   - onReady: called once in an iteration, when the member has published its attributes: clients may be served.
    ///     Must not block.
    ///   - onFailure: called once in an iteration, when the member cannot continue; the process should end. Must not
    ///     block.
    ///   - onRemoved: called once in an iteration, when the member has been removed from its cluster: it should be
    ///     stopped. Must not block.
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
    /// - Returns: false when the mailbox is full: the caller refuses them with `EtcdError.tooManyRequests`.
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

    /// Requests the member's metrics; `body` is called in an iteration, perhaps before the call returns.
    /// - Returns: false when the mailbox is full or the member has stopped; `body` is then never called.
    @discardableResult
    public func withStatistics(_ body: @escaping @Sendable (MemberStatistics) -> Void) -> Bool {
        worker.offer(.member(.statistics(body)))
    }

    /// Whether the member serves clients. It does not while it catches up after its start, in quarantine, or while it
    /// stops.
    public var servesClients: Bool { serving.state.servesClients }

    /// The member's state after its last iteration.
    public var currentState: MemberState { serving.state }

    /// Accepts a report of the network from or about the other members.
    /// - Parameter isIdle: the caller has no other work, and sends the iteration's messages at once.
    /// - Returns: false if the report was dropped because the mailbox is full or the member has stopped. Only reports
    ///   that may get lost are dropped.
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

    /// Runs the work that an iteration has deferred to an idle caller. Entries are sent to the peers before this
    /// member's own sync begins, and the messages that depend on the sync are sent without waiting for the next event
    /// loop iteration.
    private func finishAsIdle() {
        network?.flush()
        log.runDeferred()
        network?.flush()
    }

    /// Transfers leadership, processes the mailbox, syncs the log, commits the backend file and closes both. Must be
    /// called once.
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

/// Events in the loop's mailbox.
enum LoopEvent: Sendable {
    case requests([ClientRequest], sink: any ResponseSink)
    case member(MemberEvent)
    /// Leadership is to be transferred, because the member is going to stop.
    case leave
}

/// Receives the reports of the member's threads. The threads start before the loop exists, so early reports are queued
/// here.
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

    /// Passes a report of one of the member's threads to the loop. Such reports are never refused, because the work
    /// that the threads get limits their number.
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
