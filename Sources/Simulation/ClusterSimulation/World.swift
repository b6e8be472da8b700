package import Base
internal import Checkers
internal import MartletApply
internal import MartletAuth
internal import MartletEtcdProto
package import MartletMemberCore
internal import MartletMemberRuntime
internal import MartletMembership
package import MartletWatch
package import Platform
package import PlatformSim
internal import RaftCore
package import Simulation

/// The event-driven simulation of a cluster: complete members with their machines, network and clients, in virtual time
/// on one thread. The seed determines everything that happens. Workloads and ``Faults`` schedule their actions on it,
/// and `run(until:)` executes them.
package final class World {
    /// The machine of a member, and the process on it.
    struct Machine {
        /// The generation number of the member's process. Events that were in flight for an earlier process are
        /// dropped.
        var process = 0
        /// Whether the process is paused, as by SIGSTOP or a frozen machine.
        var isPaused = false
        /// When the member is next scheduled to process its events.
        var nextIteration: Instant?
        var logIsBusy = false
        var backendIsBusy = false
        /// Whether a retry is scheduled for a write that failed with ENOSPC.
        var awaitsRetry = false
        /// The time that a WAL write and sync takes, and the time that a backend commit takes.
        var logLatency = World.usualLogLatency
        var backendLatency = World.usualBackendLatency
        /// Whether WAL and backend latencies are occasionally much longer; see
        /// `SeededGenerator.longTailedFactor(for:)`.
        var hasLongTail: Bool = false
        /// The threads whose disk calls do not complete.
        var stalled: Set<DiskThread> = []
        /// Whether a disk error has been injected, so that a failure of the process is not a violation.
        var expectsDiskError = false
        /// The policy for which unsynced data survive, if the machine is set to lose power during a sync.
        var crashPolicy: CrashPolicy?
        /// Whether the member has left the cluster permanently.
        var isRetired = false
        var watches: WatchServer?
        var wasLeader = false
        var reportedCommit: UInt64 = 0
    }

    enum DiskThread { case log, backend }

    static let usualLogLatency: ClosedRange<Duration> = .microseconds(100)...(.microseconds(1_500))
    static let usualBackendLatency: ClosedRange<Duration> = .microseconds(500)...(.milliseconds(8))
    /// The delay between an event's arrival at a member and its processing.
    private static let wakeLatency: ClosedRange<Duration> = .microseconds(50)...(.microseconds(400))

    package let scheduler: Scheduler
    package let cluster: SimulatedCluster
    package let log: RunLog
    package var network: SimulatedNetwork
    var machines: [Machine]
    /// The random generator for latencies.
    var random: SeededGenerator
    var calls = AwaitedCalls()
    var peerURLsMade = 0
    private var leaders: [Term: (member: Int, process: Int)] = [:]
    /// The entries that leaders have sent, for checking that an index and a term never have two different entries.
    private var entries = SentEntries()
    /// Called when a member has become the leader.
    var onElection: ((Int) -> Void)?
    /// Called when a member has ended because it was removed.
    var onRemoval: (() -> Void)?
    /// Called with each line that a member logs.
    var onLine: ((Int, LogLine) throws -> Void)?
    /// The time since which no process has started or ended and no fault has been active; nil while a fault is active.
    var calmSince: Instant? = Instant(nanoseconds: 0)
    /// A member at a remote site, and the extra latency of each message to it or from it.
    var farMember: (member: Int, latency: Duration)?
    /// The planned crashes that wait for a member to begin a certain disk operation.
    var interruptions: [Interruption] = []
    /// Called when a crash that was planned for a disk operation has ended a member's process.
    var onInterruption: ((Int, PlannedFault) -> Void)?
    /// The identity that the first member has stored, or nil if none has.
    var identity: ClusterIdentity?
    /// The greatest commit index that a member has known.
    private var committed = LogIndex.zero
    /// The newest revision up to which a client has requested a compaction.
    package var compactedRevision: Int64 = 0
    /// The administrator's credentials, which clients use by default. Members ignore them while authentication is off.
    let credentials = ClientCredentials.certificate(commonName: "root")
    /// The limits of the members' watches.
    private let watchLimits: WatchLimits
    private let configure: (inout MemberConfiguration) -> Void

    /// - Parameter trace: receives a line for everything that happens.
    package init(
        members: Int, seed: UInt64, watchLimits: WatchLimits = WatchLimits(), recordsEvents: Bool = false,
        trace: ((String) -> Void)? = nil, configure: @escaping (inout MemberConfiguration) -> Void
    ) throws {
        self.watchLimits = watchLimits
        self.configure = configure
        cluster = try SimulatedCluster(members, seed: seed, configure: configure)
        scheduler = Scheduler(clock: cluster.clock)
        log = RunLog(clock: cluster.clock, recordsEvents: recordsEvents, trace: trace)
        network = SimulatedNetwork(nodes: members, seed: seed &+ 1)
        random = SeededGenerator(seed: seed &+ 2)
        machines = Array(repeating: Machine(), count: members)
        cluster.transport = { [unowned self] in try transmit($0) }
        cluster.areSeparated = { [unowned self] in areSeparated($0, $1) }
        for i in 0..<members { begin(i) }
        scheduler.schedule(after: SimulatedCluster.probeInterval) { [unowned self] in exchangeChecksums() }
    }

    package var now: Instant { scheduler.now }
    package var memberCount: Int { machines.count }

    /// The members that have not left the cluster, running or not.
    package var members: [Int] { machines.indices.filter { !machines[$0].isRetired } }

    /// The running member that leads in the latest term.
    package var leader: Int? {
        members.filter { cluster.members[$0]?.core.isLeader ?? false }.max {
            cluster[$0].core.term < cluster[$1].core.term
        }
    }

    /// Runs all scheduled events up to the virtual time `end`.
    /// - Throws: ``Violation``.
    package func run(until end: Instant) throws {
        try scheduler.run(until: end)
        precondition(scheduler.count < 1_000_000, "the simulation has more and more events")
    }

    func draw(_ range: ClosedRange<Duration>) -> Duration {
        let least = range.lowerBound.inNanoseconds
        let greatest = range.upperBound.inNanoseconds
        return .nanoseconds(least + Int64(random.next(below: Int(greatest - least) + 1)))
    }

    // MARK: Iterations

    /// Schedules member `i` to process its events shortly, because one has just arrived.
    func wake(_ i: Int) { plan(i, at: now + draw(Self.wakeLatency)) }

    private func plan(_ i: Int, at time: Instant) {
        if let planned = machines[i].nextIteration, planned <= time { return }
        machines[i].nextIteration = time
        let process = machines[i].process
        scheduler.schedule(at: time) { [unowned self] in
            // Skip this wake-up if the member's process has ended, or if an earlier wake-up was scheduled in its place.
            guard machines[i].process == process, machines[i].nextIteration == time else { return }
            machines[i].nextIteration = nil
            try iterate(i)
        }
    }

    private func iterate(_ i: Int) throws {
        guard let member = cluster.members[i], !machines[i].isPaused else { return }
        if endIfInterrupted(i) { return }
        member.iterate()
        log.record(
            UInt64(i), member.core.term.rawValue, member.core.committedIndex.rawValue,
            text: "m\(i) term \(member.core.term) commit \(member.core.committedIndex) revision \(member.core.revision)"
        )
        for line in member.takeLines() {
            try onLine?(i, line)
            guard line.level == .error || line.level == .warn else { continue }
            log.record(UInt64(i), text: "m\(i) \(line.message) \(line.fields.map { "\($0.name)=\($0.value)" })")
        }
        if let failure = member.failure { return try processFailed(i, failure) }
        if member.isRemoved {
            retire(i)
            onRemoval?()
            return
        }
        try watchLeader(i, member)
        try watchIdentity(i, member)
        try cluster.sendOutput(of: i)
        try cluster.returnForwardedResponses()
        deliverResponses(of: i, member)
        serveWatches(of: i, member)
        if !interruptions.isEmpty { placeCrashPoints(at: i) }
        startThreads(i, member)
        if let wakeAt = member.wakeAt { plan(i, at: cluster.memberClocks[i].worldTime(of: wakeAt)) }
    }

    // MARK: Threads

    private func startThreads(_ i: Int, _ member: SimulatedMember) {
        if member.waitingLogWork > 0, !machines[i].logIsBusy {
            machines[i].logIsBusy = true
            // Work that arrives during a sync waits for the next sync.
            let start = now
            let count = member.waitingLogWork
            finishLater(i, .log, member.logWorkSyncs ? machines[i].logLatency : Self.usualLogLatency) {
                [unowned self] in
                machines[i].logIsBusy = false
                let cuts = member.cuts
                member.syncTime = now - start
                member.writeLog(count: count)
                if member.cuts > cuts { member.prepareSegment() }
                retryWhenFull(i, member)
            }
        }
        if member.hasBackendWork, !machines[i].backendIsBusy {
            machines[i].backendIsBusy = true
            finishLater(i, .backend, machines[i].backendLatency) { [unowned self] in
                machines[i].backendIsBusy = false
                member.writeBackend()
                retryWhenFull(i, member)
            }
        }
    }

    /// Calls `finish` after a simulated disk latency. The call is postponed while `thread` is stalled or member `i`'s
    /// process is paused.
    private func finishLater(
        _ i: Int, _ thread: DiskThread, _ latency: ClosedRange<Duration>, _ finish: @escaping () -> Void
    ) {
        let process = machines[i].process
        let factor: Int = machines[i].hasLongTail ? random.longTailedFactor(for: latency) : 1
        scheduler.schedule(after: draw(latency) * factor) { [unowned self] in
            guard machines[i].process == process else { return }
            if machines[i].stalled.contains(thread) || machines[i].isPaused {
                return finishLater(i, thread, .milliseconds(5)...(.milliseconds(10)), finish)
            }
            finish()
            wake(i)
        }
    }

    private func retryWhenFull(_ i: Int, _ member: SimulatedMember) {
        guard member.waitsForSpace, !machines[i].awaitsRetry else { return }
        machines[i].awaitsRetry = true
        finishLater(i, .backend, .seconds(1)...(.seconds(1))) { [unowned self] in
            machines[i].awaitsRetry = false
            if !machines[i].logIsBusy { member.writeLog() }
            if !machines[i].backendIsBusy { member.writeBackend() }
            retryWhenFull(i, member)
        }
    }

    // MARK: Network

    private func transmit(_ transmission: Transmission) throws {
        let from = transmission.from
        let to = transmission.to
        var delays = network.delays(from: from, to: to, at: now)
        switch transmission.content {
        case .message(let message):
            // Never duplicate a proposal, which a real connection does not do either. Raft tolerates duplicates of
            // other messages, but a write that a follower forwards would be applied twice, as in etcd.
            if message.type == .propose { delays = Array(delays.prefix(1)) }
            if message.type == .append, let conflict = entries.add(message) {
                throw Violation("an index and term have one entry", "member \(from) sent \(conflict)")
            }
            if message.type == .append, let conflict = entries.addCommitted(of: message) {
                throw Violation("a committed entry stays", "member \(from) sent \(conflict)")
            }
            log.record(
                UInt64(from), UInt64(to), UInt64(message.type.rawValue), message.index.rawValue,
                text: "m\(from) to m\(to) \(message.type) term \(message.term) index \(message.index) "
                    + "entries \(message.entries.count)\(delays.isEmpty ? " lost" : "")")
        case .snapshot(let index, let bytes):
            // A snapshot has its own connection, at 100 MB/s, so it arrives once or not at all.
            delays = delays.prefix(1).map { $0 + .nanoseconds(Int64(bytes) * 10) }
            log.note("m\(from) to m\(to) snapshot \(index), \(bytes) bytes\(delays.isEmpty ? ", lost" : "")")
        case .request: delays = Array(delays.prefix(1))
        }
        let processes = (machines[from].process, machines[to].process)
        if delays.isEmpty {
            scheduler.schedule(after: .milliseconds(5)) { [unowned self] in
                guard machines[from].process == processes.0 else { return }
                transmission.fail()
                wake(from)
            }
        }
        for delay in delays {
            scheduler.schedule(after: delay) { [unowned self] in
                // The message is lost if the receiver's process has ended, because the connection ended with it.
                guard machines[to].process == processes.1, cluster.members[to] != nil else {
                    if machines[from].process == processes.0 { transmission.fail() }
                    return
                }
                if case .snapshot = transmission.content, network[from: from, to: to].isCut {
                    if machines[from].process == processes.0 { transmission.fail() }
                    return
                }
                if cluster.members[to]?.core.applier.cluster.isRemoved(cluster.id(from)) ?? false {
                    if machines[from].process == processes.0 { reportRemoval(of: from, by: to) }
                    return
                }
                try transmission.arrive()
                wake(to)
            }
        }
    }

    private func exchangeChecksums() {
        cluster.exchangeChecksums()
        for i in members where cluster.members[i] != nil {
            // A removed member learns of its removal when it connects to a peer that knows of it.
            for other in members where !areSeparated(i, other) {
                guard cluster.members[other]?.core.applier.cluster.isRemoved(cluster.id(i)) ?? false else { continue }
                reportRemoval(of: i, by: other)
            }
            wake(i)
        }
        scheduler.schedule(after: SimulatedCluster.probeInterval) { [unowned self] in exchangeChecksums() }
    }

    private func reportRemoval(of i: Int, by other: Int) {
        cluster.members[i]?.receive(.removedFromCluster(reportedBy: cluster.id(other)))
        wake(i)
    }

    // MARK: Processes

    /// Begins to run a member whose data directory has just been opened.
    func begin(_ i: Int) {
        log.note("m\(i) starts")
        log.add(.started(i))
        if calmSince != nil { calmSince = now }
        machines[i].watches = WatchServer(cluster[i].core, limits: watchLimits)
        cluster.configure(i) { $0.forcesNewCluster = false }
        cluster[i].prepareSegment()
        connectionsBegin(with: i)
        wake(i)
    }

    /// Starts the process of a member, unless it runs or has left the cluster.
    package func start(_ i: Int) throws {
        guard cluster.members[i] == nil, !machines[i].isRetired else { return }
        machines[i].expectsDiskError = false
        _ = cluster.healDisk(i)
        cluster.seed = random.next()
        placeCrashPoints(at: i)
        do throws(MemberError) { try cluster.restart(i) } catch {
            if endIfInterrupted(i) { return }
            guard error.kind == .removed else { throw Violation("every start succeeds", "member \(i): \(error)") }
            log.note("m\(i) does not start: \(error)")
            machines[i].isRetired = true
            return
        }
        begin(i)
    }

    private func endProcess(_ i: Int) {
        loseWatches(of: i)
        removeCrashPoints(at: i)
        let former = machines[i]
        machines[i] = Machine()
        machines[i].process = former.process + 1
        machines[i].isRetired = former.isRetired
        machines[i].isPaused = former.isPaused
        machines[i].stalled = former.stalled
        machines[i].logLatency = former.logLatency
        machines[i].backendLatency = former.backendLatency
        machines[i].hasLongTail = former.hasLongTail
        log.add(.ended(i))
        if calmSince != nil { calmSince = now }
        loseCalls(at: i)
    }

    /// Kills a member's process. The data that it has written stay in the page cache.
    package func kill(_ i: Int) {
        guard cluster.members[i] != nil else { return }
        log.note("m\(i) is killed")
        cluster.kill(i)
        endProcess(i)
        connectionsEnded(with: i)
    }

    /// Simulates a power loss of a member's machine. `policy` decides which unsynced writes survive.
    package func crash(_ i: Int, _ policy: CrashPolicy) {
        log.note("m\(i) loses power, \(policy)")
        cluster.crash(i, policy)
        endProcess(i)
    }

    /// Shuts a member down cleanly, or kills it if a disk fault prevents a clean stop.
    package func stop(_ i: Int) throws {
        guard canStopCleanly(i) else { return kill(i) }
        removeCrashPoints(at: i)
        log.note("m\(i) stops")
        do { try cluster.stop(i) } catch { throw Violation("a member stops without an error", "member \(i): \(error)") }
        endProcess(i)
        connectionsEnded(with: i)
    }

    /// Returns whether a member is running, and its disk would accept the writes of a clean shutdown.
    func canStopCleanly(_ i: Int) -> Bool {
        cluster.members[i]?.waitsForSpace == false && !machines[i].expectsDiskError
            && cluster.disks[i].waitingFaults == 0 && cluster.disks[i].reachedCrashPoint == nil
    }

    /// Continues a process that was paused.
    package func resume(_ i: Int) {
        machines[i].isPaused = false
        if cluster.members[i] != nil { wake(i) }
    }

    private func processFailed(_ i: Int, _ failure: MemberError) throws {
        guard machines[i].expectsDiskError else { throw Violation("no member fails", "member \(i): \(failure)") }
        log.note("m\(i) ends: \(failure)")
        if let policy = machines[i].crashPolicy { return crash(i, policy) }
        cluster.kill(i)
        endProcess(i)
        connectionsEnded(with: i)
    }

    private func retire(_ i: Int) {
        log.note("m\(i) has been removed from the cluster")
        machines[i].isRetired = true
        cluster.kill(i)
        endProcess(i)
    }

    /// Adds a machine for a new member and starts it. The member must already be in the cluster's membership.
    package func join(_ id: MemberID, url: String, _ joined: JoinedCluster) throws {
        let i = cluster.addMachine(for: id, url: url, cluster: joined)
        cluster.configure(i, configure)
        _ = network.addNode()
        machines.append(Machine())
        try start(i)
    }

    /// Permanently removes all members but the leader, and restarts the leader with `--force-new-cluster`.
    /// - Returns: false, with nothing changed, if that would lose committed entries, or if there is no leader that can
    ///   stop cleanly.
    func forceNewCluster() throws -> Bool {
        guard let i = leader, cluster[i].core.committedIndex == committed, canStopCleanly(i) else { return false }
        try stop(i)
        for other in members where other != i { retire(other) }
        // Forget the entries recorded for the log matching check. `--force-new-cluster` replaces uncommitted entries by
        // configuration changes of the same term, which would look like a violation.
        entries = SentEntries()
        cluster.configure(i) { $0.forcesNewCluster = true }
        log.note("m\(i) forces a new cluster")
        try start(i)
        return true
    }

    // MARK: Invariants

    private func watchIdentity(_ i: Int, _ member: SimulatedMember) throws {
        guard let own = member.core.clusterIdentity, let first = exchange(&identity, with: own), first != own else {
            return
        }
        throw Violation("a cluster has one identity", "member \(i) has \(own), and another had \(first)")
    }

    private func watchLeader(_ i: Int, _ member: SimulatedMember) throws {
        let term = member.core.term
        let commit = member.core.committedIndex.rawValue
        committed = max(committed, member.core.committedIndex)
        if commit >= machines[i].reportedCommit + 20 {
            machines[i].reportedCommit = commit
            log.add(.committed(i, index: commit))
        }
        if machines[i].wasLeader != member.core.isLeader {
            machines[i].wasLeader = member.core.isLeader
            log.note("m\(i) \(member.core.isLeader ? "leads" : "follows") in term \(term)")
            if member.core.isLeader { onElection?(i) }
            log.add(member.core.isLeader ? .leads(i, term: term.rawValue) : .follows(i, term: term.rawValue))
        }
        guard member.core.isLeader else { return }
        let known = leaders[term] ?? (i, machines[i].process)
        leaders[term] = known
        if known != (i, machines[i].process) {
            throw Violation("a term has one leader", "term \(term): members \(known.member) and \(i)")
        }
    }
}

/// Records the entries that leaders have recently sent, to check raft's log matching property: an index and a term
/// identify one entry.
struct SentEntries {
    private static let limit = 5_000

    private struct Key: Hashable {
        var index: LogIndex
        var term: Term
    }

    private var hashes: [Key: RunHash] = [:]
    private var order: [Key] = []
    /// The terms of the entries that leaders have sent as committed.
    private var committed: [LogIndex: Term] = [:]

    /// Records the terms of the entries that an append message shows as committed.
    /// - Returns: a description of an entry that was earlier sent as committed with a different term; nil if there is
    ///   none.
    mutating func addCommitted(of message: Message) -> String? {
        let keys: [Key] =
            [Key(index: message.index, term: message.logTerm)]
            + message.entries.map { Key(index: $0.index, term: $0.term) }
        for key in keys where key.index <= message.commit {
            if let former = committed.updateValue(key.term, forKey: key.index), former != key.term {
                return "entry \(key.index) as committed with term \(key.term), after term \(former)"
            }
        }
        return nil
    }

    /// Records the entries of an append message.
    /// - Returns: a description of an entry that was earlier sent with different content; nil if there is none.
    mutating func add(_ message: Message) -> String? {
        for entry in message.entries {
            let key = Key(index: entry.index, term: entry.term)
            var hash = RunHash()
            hash.combine(entry.data)
            if let known = hashes[key] {
                if known != hash { return "entry \(entry.index) of term \(entry.term) with another content" }
                continue
            }
            hashes[key] = hash
            order.append(key)
        }
        if order.count > 2 * Self.limit {
            for key in order.prefix(Self.limit) { hashes[key] = nil }
            order.removeFirst(Self.limit)
        }
        return nil
    }
}
