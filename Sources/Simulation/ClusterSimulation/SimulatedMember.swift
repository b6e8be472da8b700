internal import Base
internal import MartletApply
internal import MartletBackend
package import MartletEtcdProto
package import MartletIntegrity
package import MartletMVCC
package import MartletMemberCore
internal import MartletMemberRuntime
internal import MartletPlatformLinux
package import MartletWatch
package import Platform
internal import PlatformSim
internal import RaftCore
package import Simulation

/// A complete member on a simulated disk, in virtual time. It runs a real member's state machine, WAL writer and
/// backend commits, but without their three threads. The caller does each thread's work by calling `iterate()`,
/// `writeLog(count:)` and `writeBackend()`, in any order.
package final class SimulatedMember {
    package let disk: any Disk
    /// The time of the simulation.
    package let clock: ManualClock
    /// The clock of the member's machine.
    package let machineClock: any Clock
    package let core: Member
    private let configuration: MemberConfiguration
    private let files: OpenFiles
    private let writer: WALWriter
    private var events: [MemberEvent] = []
    private var ledger: RequestLedger = RequestLedger()
    private var logWork: [WALWork] = []
    /// The work that is queued for the backend thread, in order.
    private var backendWork: [BackendWriter.Work] = []
    private var backend: BackendWriter
    /// The pending prefetch of backend records. A real member has a separate thread for it; here `writeBackend` does
    /// it.
    private var fetch: RowFetch?
    /// Output for the peers that has not been sent.
    package var outgoing: [PeerWork] = []
    package private(set) var hasLeft = false
    package private(set) var isRemoved = false
    package private(set) var isReady = false
    /// The number of times that the WAL has been cut to begin a new segment.
    package private(set) var cuts = 0
    /// When `iterate()` must next be called, even if no event arrives.
    package private(set) var wakeAt: Instant?
    package private(set) var failure: MemberError?
    package private(set) var responses: [UInt64: Result<[UInt8], EtcdError>] = [:]
    /// For each read that accepts data up to a given age, the age of the data that it got, by call ID.
    package private(set) var ages: [UInt64: StateAge] = [:]
    /// The cursor for the next part of each streamed range response, by call ID.
    package private(set) var cursors: [UInt64: RangeCursor] = [:]
    /// The highest revision at which the member has stopped keeping history for responses that are sent in parts. See
    /// ``ResponseBatch/revokedPinRevision``.
    package private(set) var revokedPinRevision: Int64 = 0
    /// The range requests that the member has prepared, but whose records have not been read from the backend yet. In a
    /// real server, separate threads read those records.
    package private(set) var plans: [(callID: UInt64, plan: RangePlan)] = []
    /// Whether prepared range requests wait for the test to call ``readPlans(limit:)``. Otherwise `iterate()` completes
    /// them.
    package var holdsPlans: Bool = false
    /// The receipts of writes whose responses count as unsent, or nil if every response is sent at once.
    package var keptReceipts: [WriteReceipt]?
    /// The timing records of writes that the member emitted in a different batch than the write's response.
    package private(set) var strayStages: [RequestStages] = []
    /// The pending messages from the member to the code that serves its clients' watches.
    package private(set) var watchMessages: [FeedMessage] = []
    package private(set) var statistics: MemberStatistics?
    package private(set) var lines: [LogLine] = []
    /// The lines that the member logged while it started.
    package let openingLines: [LogLine]
    /// The number of appends that the WAL thread has completed. `syncs` counts the appends that were synced.
    package private(set) var appends = 0
    package private(set) var syncs = 0
    /// The duration that the WAL thread reports for a sync. The caller is responsible for advancing the clock by that
    /// time.
    package var syncTime: Duration = .zero

    package static func configuration() -> MemberConfiguration {
        var configuration = MemberConfiguration()
        configuration.dataDirectory = "data"
        configuration.backendMapCapacity = 64 << 20
        configuration.snapshotCount = 40
        configuration.snapshotCatchUpEntries = 10
        configuration.maxWALs = 2
        configuration.maxSnapshots = 2
        return configuration
    }

    package init(
        on disk: any Disk, clock: ManualClock, machineClock: (any Clock)? = nil, seed: UInt64 = 1,
        configuration: MemberConfiguration = SimulatedMember.configuration()
    ) throws(MemberError) {
        self.disk = disk
        self.configuration = configuration
        self.clock = clock
        let machineClock = machineClock ?? clock
        self.machineClock = machineClock
        var opener = Bootstrapper(
            configuration, disk: disk, clock: machineClock, seed: seed, passwords: LinuxPasswords())
        let opened = try opener.open()
        openingLines = opener.lines
        files = opened.1
        core = Member(
            opened.0, configuration: configuration, now: machineClock.now(),
            unixMilliseconds: machineClock.unixMilliseconds())
        writer = files.makeWriter(configuration, clock: machineClock)
        let installer = SnapshotInstaller(files, core, configuration, LinuxPasswords())
        backend = BackendWriter(BackendSlot(files.backend), installer, pipeline: writer.pipeline, clock: machineClock)
    }

    package func receive(_ report: PeerReport) { events.append(.peer(report)) }

    package func leave() { events.append(.leave) }

    package func post(_ requests: [ClientRequest]) { events.append(.requests(requests, sink: 0)) }

    package func askForStatistics() { events.append(.statistics { _ in }) }

    /// Runs an extra iteration to collect the member's metrics, and returns them.
    package func metrics() -> MemberStatistics? {
        events.append(.statistics { _ in })
        return runCore().statistics.last?.value
    }

    /// Runs one iteration of the state machine, and checks that it has neither lost a call nor answered one twice.
    private func runCore() -> MemberOutput {
        // A member that has failed ignores further events; its event loops fail those calls themselves.
        if !ledger.hasMemberFailed {
            for case .requests(let requests, _) in events { ledger.accept(requests) }
        }
        let output = core.iterate(&events, now: machineClock.now())
        do throws(RequestLedger.Violation) {
            for (_, batch) in output.responses { try ledger.end(batch.responses.map(\.callID)) }
            // Counting only the calls takes a search, which is needed only while watch requests wait too.
            let waiting = core.waitingRequests == ledger.openCount ? ledger.openCount : core.waitingCalls
            try ledger.reconcile(waiting: waiting, hasMemberFailed: output.failure != nil)
        } catch {
            preconditionFailure("member \(core.localID): \(error)")
        }
        return output
    }

    /// Lets the member's state machine process its pending events once. The resulting disk work stays queued until
    /// `writeLog` and `writeBackend` are called.
    package func iterate() {
        var output = runCore()
        wakeAt = output.wakeAt
        for work in output.log { logWork.append(work) }
        if let batch = output.commit.take() { backendWork.append(.commit(batch)) }
        for order in output.copies { backendWork.append(.copyForClient(order)) }
        if output.defragments { backendWork.append(.defragment) }
        if output.copiesDatabase { backendWork.append(.copy) }
        if let snapshot = output.install { backendWork.append(.install(snapshot)) }
        if let fetched = output.replace { backendWork.append(.replace(fetched)) }
        for path in output.unwantedFiles { backendWork.append(.remove(path)) }
        for path in output.markers { backendWork.append(.mark(path)) }
        for record in output.identityRecords { backendWork.append(.storeIdentity(record)) }
        if output.scrubs { backendWork.append(.scrub) }
        if let wanted = output.fetch { fetch = wanted }
        if !output.peers.isEmpty { outgoing.append(output.peers) }
        hasLeft = hasLeft || output.hasLeft
        isRemoved = isRemoved || output.isRemoved
        if output.becameReady { isReady = true }
        if let error = output.failure { failure = failure ?? error }
        if output.failure?.isDisplacement == true { try? configuration.recordDisplacement(on: disk) }
        for (_, batch) in output.responses {
            watchMessages += batch.watches
            keptReceipts?.append(contentsOf: batch.receipts)
            revokedPinRevision = max(revokedPinRevision, batch.revokedPinRevision)
            for stages in batch.stages where !batch.responses.contains(where: { $0.callID == stages.callID }) {
                strayStages.append(stages)
            }
            for response in batch.responses {
                if let plan = response.plan {
                    plans.append((response.callID, plan))
                    continue
                }
                if let age = response.age { ages[response.callID] = age }
                cursors[response.callID] = response.next
                responses[response.callID] = Result { () throws(EtcdError) in
                    if let error = response.error { throw error }
                    return try response.work?() ?? Array(batch.bytes[response.range])
                }
            }
        }
        for line in output.lines { lines.append(line) }
        for taken in output.statistics { statistics = taken.value }
        if !holdsPlans { readPlans() }
    }

    /// Completes all prepared range requests by reading their records, as a real server's reader threads do.
    package func readPlans(limit: Int = .max) {
        for (callID, plan) in plans {
            if let (response, next) = plan.read(limit: limit) {
                responses[callID] = .success(response)
                cursors[callID] = next
            } else {
                post([ClientRequest(callID: callID, body: .rangePart(plan.beginning))])
            }
        }
        plans = []
    }

    /// Does the queued work of the WAL thread.
    /// - Parameter count: the most work items to do, such as the number that was queued when a simulated write began.
    package func writeLog(count: Int = .max) {
        guard !logWork.isEmpty || writer.isWaiting else { return }
        let batch = Array(logWork.prefix(count))
        logWork.removeFirst(batch.count)
        do throws(MemberError) {
            try writer.perform(
                batch,
                completed: {
                    var completion = $0
                    appends += 1
                    if completion.syncSeconds != nil {
                        syncs += 1
                        completion.syncSeconds = max(completion.syncSeconds ?? 0, syncTime.inSeconds)
                    }
                    events.append(.logged(completion))
                }, cut: { cuts += 1 })
        } catch {
            events.append(.failed(error))
        }
    }

    /// Does the queued work of the backend thread.
    package func writeBackend() {
        if let fetch = fetch.take() {
            fetch.perform()
            events.append(.rowsFetched)
        }
        let batch = backendWork
        backendWork = []
        _ = backend.perform(batch) { events.append($0) }
    }

    /// Runs the member in steps of 10 ms, completing all disk work in each step, until `condition` holds.
    /// - Returns: whether the condition became true within `limit`.
    package func run(upTo limit: Duration = .seconds(30), until condition: (SimulatedMember) -> Bool) -> Bool {
        let end = clock.now() + limit
        while !condition(self) {
            iterate()
            writeLog()
            writeBackend()
            if failure != nil || clock.now() >= end { return condition(self) }
            clock.advance(.milliseconds(10))
        }
        return true
    }

    /// Writes what is left and closes the files, as a clean stop does.
    package func stop() throws {
        iterate()
        writeLog()
        writeBackend()
        iterate()
        let last = core.lastWork()
        if let work = last.log { logWork.append(work) }
        writeLog()
        if let failure { throw failure }
        for case .failed(let error) in events { throw error }
        var lateCommit: CommitBatch?
        for case .commit(let batch) in backendWork { lateCommit = batch }
        if !writer.isWaiting, let batch = lateCommit ?? last.commit {
            try core.writeLastCommits(from: batch, to: backend.slot.file)
        }
        try writer.close()
        try backend.slot.file.close()
    }

    /// Returns a copy of the backend file, as a peer would fetch it.
    package func database() throws -> [UInt8] {
        let copy = try backend.slot.file.beginCopy(named: "fetch")
        defer { copy.close() }
        return try copy.read(at: 0, count: Int(copy.size))
    }

    /// Returns the member's answer to a peer's request for its key-value hash. With `isForeign` it answers as etcd
    /// does, without the extra fields that Martlet adds.
    package func hash(at revision: Int64, isForeign: Bool) -> PeerHash {
        let store = core.applier.store
        let answer: PeerHash.Answer
        do {
            let hash = try store.hashKV(revision)
            answer = .hash(
                MemberHash(
                    hash: hash.hash, compactRevision: hash.compactRevision, newestRevision: store.currentRevision))
        } catch .rejected(.compacted) {
            answer = .compacted
        } catch .rejected(.futureRevision) {
            answer = .futureRevision
        } catch {
            answer = .none("\(error)")
        }
        let state = PeerHash.State(
            revision: store.currentRevision, applied: core.statistics().appliedIndex,
            isQuarantined: core.quarantine != nil)
        return PeerHash(member: core.localID, answer: answer, state: isForeign ? nil : state)
    }

    /// Queues the preallocation of the next WAL segment for the backend thread.
    package func prepareSegment() { backendWork.append(.prepareSegment) }

    /// Whether a membership change is queued for the WAL thread.
    var isLoggingMembershipChange: Bool {
        logWork.contains { work in
            guard case .append(_, _, let entries, _) = work else { return false }
            return entries.contains { $0.type == .confChange }
        }
    }

    package var waitingLogWork: Int { logWork.count }
    /// Whether any work that is queued for the WAL thread needs a sync.
    var logWorkSyncs: Bool {
        logWork.contains { if case .append(_, _, _, let sync) = $0 { sync } else { true } }
    }
    package var hasBackendWork: Bool { !backendWork.isEmpty || fetch != nil }
    /// Whether a thread waits for space on the disk.
    package var waitsForSpace: Bool { writer.isWaiting || backend.waitsForSpace }
    package var waitsForBackend: Bool {
        backend.holdsCommit || backendWork.contains { if case .commit = $0 { true } else { false } }
    }
    package var answered: Int { responses.count }
    package var isCompacting: Bool { core.isCompacting }

    package func takeWatchMessages() -> [FeedMessage] {
        defer { watchMessages = [] }
        return watchMessages
    }

    package func takeLines() -> [LogLine] {
        defer { lines = [] }
        return lines
    }

    package func takeResponse(_ callID: UInt64) -> Result<[UInt8], EtcdError>? {
        responses.removeValue(forKey: callID)
    }
}
