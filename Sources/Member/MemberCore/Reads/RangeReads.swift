internal import Base
internal import MartletAdmission
internal import MartletApply
internal import MartletEtcdProto
internal import MartletMVCC
internal import Platform

extension MemberContext {
    /// The time at which a read that begins now is abandoned even if its client still waits. It allows for a read that
    /// visits the whole store.
    var latestEndOfRead: Instant { now + MemberLimits.longestRead + applier.store.fullScanTimeout }
}

/// Answers ranges and read-only transactions. A read of many keys runs in short *slices*, so that other requests are
/// served in between. A large response is sent in parts: its total size is computed first, and each part is read when
/// the client's event loop asks for it.
struct RangeReads {
    /// A read that is being worked on now. While it waits, ``PendingRequests`` has its client, and the queue its job.
    private struct Read {
        let address: RequestToken
        let caller: Caller?
        let deadline: Instant
        var job: ReadJob
    }

    /// The pause between two steps of a long read, in which other requests are served.
    private static let pause: Duration = .microseconds(50)

    private let sliceUnits: Int
    private var cold: ColdRows
    private var queue = ReadQueue()
    private var turns: ReadTurns
    /// The memory limits for all unfinished responses and, in `keptBytes`, for one range; see `ClientLimits`.
    private let unfinishedBytes: Int
    private let keptBytes: Int
    private var pinnedRevisions = RevisionPins()
    private let plannedRows: Int?
    /// Tracks the ranges whose rows are being read on other threads, as `RangePlan`s.
    private var plans: RevisionPins = RevisionPins()
    /// The store that a snapshot has replaced. It is kept while ranges that began on it continue, because the new store
    /// may lack their history.
    private var replaced: (store: KeyValueStore, pins: RevisionPins)?
    /// How many more keys and rows may be read in this iteration of the member's loop.
    private var budget = ReadBudget(units: 0)
    private var nextSlice: Instant

    init(_ configuration: MemberConfiguration, now: Instant) {
        precondition(configuration.readSlice > 0, "no read would make progress")
        sliceUnits = configuration.readSlice
        unfinishedBytes = ClientLimits.Budget(bytes: configuration.clientMemoryBytes).unfinishedResponses
        keptBytes = ClientLimits.Budget(bytes: configuration.clientMemoryBytes).keptRange
        plannedRows = configuration.plannedRangeRows
        nextSlice = now
        turns = ReadTurns(sliceUnits: configuration.readSlice)
        cold = ColdRows(now: now)
    }

    /// The time at which long reads should continue, or nil while none can proceed.
    var due: Instant? {
        guard queue.hasNext(holding: unfinishedBytes) else { return nil }
        let mayGoOn: Bool = queue.hasNext(holding: unfinishedBytes, skipping: turns.hasPlan)
        return mayGoOn ? nextSlice : nextSlice + ReadTurns.pollInterval
    }

    mutating func beginIteration() {
        budget = ReadBudget(units: MemberLimits.readsPerIteration)
        turns.beginIteration()
    }

    // MARK: Requests

    /// Answers a range or a read-only transaction from the applied state. A long read only begins here, and continues
    /// later.
    /// - Parameters:
    ///   - caller: The client, whose rights have been checked against the applied state.
    ///   - age: The staleness limit that the response has to meet.
    mutating func answer(
        _ body: ClientRequest.Body, to address: RequestToken, of caller: Caller?, until deadline: Instant,
        _ age: StateAge?, _ context: MemberContext
    ) {
        let read = Read(address: address, caller: caller, deadline: deadline, job: ReadJob(age: age, body: body))
        if case .rangePart(let cursor) = body {
            pinnedRevisions.notePart(of: cursor.pin, for: address, at: context.now)
            replaced?.pins.notePart(of: cursor.pin, for: address, at: context.now)
        }
        if !context.tenants.isEmpty { return answerInTurn(read, body, context) }
        beginOrQueue(read, context)
    }

    /// Answers a read in a cluster with tenants, or queues it if its party has had its share for now.
    private mutating func answerInTurn(_ read: Read, _ body: ClientRequest.Body, _ context: MemberContext) {
        let kind: ReadOfParty = context.classify(read: body)
        var read: Read = read
        read.job.party = kind.party
        if body.readsKeys { context.tenants[kind.party]?.countRead() }
        context.noteRequest(of: kind.party, from: read.address)
        guard context.tenants.hasNeighbours(kind.party, at: context.now) else { return beginOrQueue(read, context) }
        if turns.hasSpentSlice(kind.party) || kind.isLarge && (turns.hasPlan(kind.party) || queue.contains(kind.party))
        {
            return append(read, context)
        }
        let before: Int = budget.units
        beginOrQueue(read, context)
        turns.spend(before - budget.units, of: kind.party)
    }

    private mutating func beginOrQueue(_ read: Read, _ context: MemberContext) {
        if budget.isSpent || replacedStore(for: read.job.body) == nil && cold.mustFetch(for: read.job, context) {
            return append(read, context)
        }
        begin(read, context)
    }

    /// Answers a decoded range request from the applied state. A long range only begins here, and continues later.
    mutating func answerRange(
        _ command: RangeCommand, in request: [UInt8], to address: RequestToken, of caller: Caller?,
        until deadline: Instant, _ context: MemberContext
    ) {
        let read = Read(address: address, caller: caller, deadline: deadline, job: ReadJob(body: .range(request)))
        if !context.tenants.isEmpty { return answerInTurn(read, .range(request), context) }
        if budget.isSpent || cold.mustFetch(for: read.job, context) { return append(read, context) }
        beginRange(read, command, in: request, context)
    }

    private mutating func begin(_ read: Read, _ context: MemberContext) {
        assert(!budget.isSpent, "a read begins beyond the budget of the iteration")
        switch read.job.body {
        case .range(let bytes)?:
            do throws(EtcdError) {
                let command = try context.decode { () throws(WireError) in try RangeCommand(bytes) }
                beginRange(read, command, in: bytes, context)
            } catch {
                context.responses.refuse(read.address, error)
            }
        case .rangeStream(let bytes)?:
            do throws(StoreError) {
                answerPart(read, from: try context.applier.store.beginStream(bytes), context)
            } catch {
                context.responses.refuse(read.address, context.clientError(error))
            }
        case .rangePart(let cursor)?: answerPart(read, from: cursor, context)
        case .txn(let bytes, _)?:
            do throws(EtcdError) {
                beginTxn(read, try context.decode { () throws(WireError) in try TxnCommand(bytes) }, in: bytes, context)
            } catch {
                context.responses.refuse(read.address, error)
            }
        default: preconditionFailure("a read of no keys")
        }
    }

    private mutating func beginTxn(
        _ read: Read, _ command: TxnCommand, in request: [UInt8], _ context: MemberContext
    ) {
        let isPlanned: Bool = answer(read, context) { rows, slice in
            context.applier.store.planTxn(command, in: request, header: context.header, rows: rows, &slice)
        }
        if isPlanned { return }
        begin(read, context) { store, header, budget, out throws(StoreError) in
            try store.beginReadOnlyTxn(command, in: request, header: header, &budget, into: &out)
        }
    }

    private mutating func beginRange(
        _ read: Read, _ command: RangeCommand, in request: [UInt8], _ context: MemberContext
    ) {
        assert(!budget.isSpent, "a range begins beyond the budget of the iteration")
        func plan(_ rows: Int, _ slice: inout ReadBudget) -> RangePlan? {
            context.applier.store.planRange(command, in: request, header: context.header, rows: rows, &slice)
        }
        if !command.rangeEnd.isEmpty, answer(read, context, by: plan) { return }
        begin(read, context) { store, header, budget, out throws(StoreError) in
            try store.beginRange(command, in: request, header: header, &budget, into: &out)
        }
    }

    /// Returns the store from before the last installed snapshot if the request continues a range that began on that
    /// store. Otherwise returns nil.
    private func replacedStore(for body: ClientRequest.Body?) -> KeyValueStore? {
        guard let replaced, case .rangePart(let cursor)? = body, replaced.pins.contains(cursor.pin) else { return nil }
        return replaced.store
    }

    /// Returns how much a read may do before it yields to other requests.
    private func slice(of read: Read, at now: Instant) -> ReadBudget {
        let units: Int = cold.isCold(at: now) ? min(sliceUnits, ColdRows.sliceUnits) : sliceUnits
        return ReadBudget(units: units, partSize: partSize(of: read))
    }

    private func partSize(of read: Read) -> Int {
        // The response to a transaction that the member has wrapped in another is never split. The client's response
        // can be extracted only from the complete outer one.
        if read.job.isNested { return .max }
        return read.address.partSize > 0 ? Int(read.address.partSize) : read.job.body == nil ? .max : keptBytes
    }

    /// Hands a range to the client's event loop as a `RangePlan`, so that another thread reads its rows.
    /// - Returns: False if the range is not suited to this, or too many such ranges are in flight.
    private mutating func answer(
        _ read: Read, _ context: MemberContext, by plan: (_ rows: Int, inout ReadBudget) -> RangePlan?
    ) -> Bool {
        var slice: ReadBudget = ReadBudget(units: sliceUnits, partSize: partSize(of: read))
        // A read with a staleness limit is not handed to another thread, because the wait for that thread would count
        // against the limit.
        guard let plannedRows, read.job.age == nil, plans.hasFewer(than: MemberLimits.rangePlans),
            // While rows are often missing from memory, `ColdRows` loads them and the member reads them itself. It
            // cannot load the rows of a store that a snapshot has replaced.
            !cold.isCold(at: context.now) || read.job.replacedStore != nil
        else { return false }
        // Count this work against the read budget even if `plan` returns nil, because the attempt costs as much.
        defer { budget.use(slice) }
        guard let plan = plan(plannedRows, &slice) else { return false }
        plans.insert(plan.pin, of: read.address.sink, at: context.now)
        if context.tenants.hasNeighbours(read.job.party, at: context.now) { turns.began(plan, of: read.job.party) }
        if plan.beginning.isBeginning {
            pinnedRevisions.insert(plan.beginning.pin, of: read.address.sink, at: context.now)
        }
        context.responses.answer(read.address, with: plan)
        return true
    }

    /// Answers with the next part of a streamed or large range. The part holds as much as can be read before yielding
    /// to other requests.
    private mutating func answerPart(_ read: Read, from cursor: RangeCursor, _ context: MemberContext) {
        var read: Read = read
        read.job.replacedStore = replacedStore(for: read.job.body)
        let store: KeyValueStore = read.job.replacedStore ?? context.applier.store
        let isHeld: Bool = read.job.replacedStore != nil || pinnedRevisions.contains(cursor.pin)
        if cursor.isBeginning {
            return begin(read, context) { _, _, _, _ throws(StoreError) in
                try store.beginRange(at: cursor, isHeld: isHeld)
            }
        }
        let isPlanned: Bool = answer(read, context) { _, slice in
            store.planPart(from: cursor, isHeld: isHeld, header: context.header, &slice)
        }
        if isPlanned { return }
        var slice = self.slice(of: read, at: context.now)
        var next: RangeCursor?
        context.responses.answer(read.address) { out throws(EtcdError) in
            do throws(StoreError) {
                next = try store.appendPart(from: cursor, isHeld: isHeld, header: context.header, &slice, into: &out)
            } catch {
                throw context.clientError(error)
            }
        }
        budget.use(slice)
        if let next { context.responses.continueLast(of: read.address.sink, at: next) }
        if let age = read.job.age { context.responses.bindLast(of: read.address.sink, to: age) }
    }

    /// Starts a read by calling `first`, and answers it if that completes it. A longer read is queued to continue
    /// later.
    private mutating func begin(
        _ read: Read, _ context: MemberContext,
        _ first: (KeyValueStore, ResponseHeader, inout ReadBudget, inout [UInt8]) throws(StoreError) -> ReadRun?
    ) {
        var slice = self.slice(of: read, at: context.now)
        var run: ReadRun?
        context.responses.offer(read.address) { out throws(EtcdError) in
            do throws(StoreError) { run = try first(context.applier.store, context.header, &slice, &out) } catch {
                throw context.clientError(error)
            }
            return run == nil
        }
        budget.use(slice)
        if let run {
            assert(run.revision <= context.applier.store.currentRevision, "a read of a future revision has begun")
            var read = read
            if run.isMeasured { return step(run, of: &read, context) }
            read.job.run = run
            append(read, context)
        } else if let age = read.job.age {
            context.responses.bindLast(of: read.address.sink, to: age)
        }
    }

    /// Queues the reads of a transaction whose writes have been applied.
    /// - Parameter isNested: Whether the member has wrapped the client's transaction in an outer one (``NestedTxn``).
    mutating func finish(
        _ run: ReadRun, for address: RequestToken, of party: Party, until deadline: Instant, isNested: Bool,
        _ context: MemberContext
    ) {
        assert(run.revision <= context.applier.store.currentRevision, "a read of revision \(run.revision) came early")
        let job = ReadJob(run: run, isNested: isNested, party: party)
        append(Read(address: address, caller: nil, deadline: deadline, job: job), context)
    }

    private mutating func append(_ read: Read, _ context: MemberContext) {
        assert(read.job.body != nil || read.job.run != nil, "there is nothing to read for a request")
        assert(
            !read.job.isNested || read.job.body == nil,
            "a nested transaction would be read again, and not from its entry")
        assert(read.job.age == nil || read.job.body != nil, "the response to a change has a staleness limit")
        if queue.isEmpty { nextSlice = context.now + Self.pause }
        queue.append(suspend(read, context))
    }

    /// Hands a read's client to ``PendingRequests``, and returns the read as the queue keeps it.
    private func suspend(_ read: Read, _ context: MemberContext) -> QueuedRead {
        let request = PendingRequest(
            read.address, .readSlice, until: read.deadline, body: read.job.body, caller: read.caller)
        return QueuedRead(id: context.pending.insert(request), client: read.address.client, job: read.job)
    }

    // MARK: Slices

    /// Continues the queued reads for a limited amount of work. That may cover part of one read, or several short ones.
    mutating func readSlice(_ context: MemberContext) {
        guard context.now >= nextSlice, !queue.isEmpty else { return }
        nextSlice = context.now + Self.pause
        budget = ReadBudget(units: sliceUnits)
        while !budget.isSpent, let queued = queue.takeNext(holding: unfinishedBytes, skipping: turns.hasPlan) {
            // A read that begins or restarts will show a newer state than its rights were checked against.
            if let request = context.resume(queued.id, checksRights: queued.job.run == nil) {
                var read = Read(
                    address: request.address, caller: request.caller, deadline: request.deadline, job: queued.job)
                step(&read, context)
            }
            queue.refill()
        }
    }

    private mutating func step(_ read: inout Read, _ context: MemberContext) {
        if read.job.rows != .fetched, (read.job.replacedStore ?? replacedStore(for: read.job.body)) == nil,
            cold.mustFetch(for: read.job, context)
        {
            read.job.rows = .missing
            return queue.putBack(suspend(read, context))
        }
        read.job.rows = .unchecked
        guard let run = read.job.run.take() else { return begin(read, context) }
        step(run, of: &read, context)
    }

    private mutating func step(_ run: ReadRun, of read: inout Read, _ context: MemberContext) {
        do throws(StoreError) {
            guard try readSlice(of: run, read, context) else {
                read.job.run = run
                return queue.putBack(suspend(read, context))
            }
            let response = run.takeResponse()
            context.responses.answer(
                read.address, taking: read.job.isNested ? NestedTxn.innerResponse(of: response[...]) : response)
            if let rest = run.takeRest() {
                context.responses.continueLast(of: read.address.sink, at: rest)
                if let store = read.job.replacedStore {
                    if replaced == nil { replaced = (store, RevisionPins()) }
                    if replaced?.store === store {
                        replaced?.pins.insert(rest.pin, of: read.address.sink, at: context.now)
                    }
                } else {
                    pinnedRevisions.insert(rest.pin, of: read.address.sink, at: context.now)
                }
            }
            if let age = read.job.age { context.responses.bindLast(of: read.address.sink, to: age) }
        } catch {
            context.responses.refuse(read.address, context.clientError(error))
        }
    }

    /// Continues the read `run` for a limited amount of work, and returns whether its response is complete.
    private mutating func readSlice(
        of run: ReadRun, _ read: Read, _ context: MemberContext
    ) throws(StoreError) -> Bool {
        let store = read.job.replacedStore ?? context.applier.store
        let partSize = partSize(of: read)
        guard cold.isCold(at: context.now) else { return try run.step(in: store, &budget, keeping: partSize) }
        var slice: ReadBudget = self.slice(of: read, at: context.now)
        defer { budget.use(slice) }
        return try run.step(in: store, &slice, keeping: partSize)
    }

    /// Returns a job that loads from disk the rows that reads wait for, or nil if none is needed or one is running.
    mutating func takeFetch(with scan: ScanPrefetch?, _ context: MemberContext) -> RowFetch? {
        queue.isEmpty && scan == nil ? nil : cold.beginFetch(for: &queue, and: scan, context)
    }

    mutating func rowsFetched() { cold.endFetch(for: &queue) }

    // MARK: End

    /// Drops the reads that have ended, and with them their partial responses.
    mutating func keep(where isWaiting: (PendingID) -> Bool) {
        _ = queue.removeAll { !isWaiting($0.id) }
        turns.tidy()
    }

    /// Logs a load of rows that hangs on the disk. The member calls this once a tick.
    mutating func reportStall(_ context: MemberContext) { cold.reportStall(context) }

    /// Frees the store that a snapshot has replaced, once no large response still reads from it. Until then it asks the
    /// event loops to buffer those responses. The member calls this once a tick.
    /// - Parameter isUrgent: Whether the disk space or memory is needed now. The responses then continue on the current
    ///   store, if it has their history.
    mutating func releaseReplacedStore(isUrgent: Bool, _ context: MemberContext) {
        _ = replaced?.pins.revoke(before: .max, idleTimeout: MemberLimits.pinDuration, context)
        if isUrgent || replaced?.pins.isNeeded(before: .max) == false { replaced = nil }
    }

    /// Handles a snapshot replacing the store `former`. Reads that are bound to a revision continue on `former`. These
    /// are ranges that are being sent in parts, and the reads of an applied transaction. Other reads restart on the new
    /// store.
    mutating func storeReplaced(_ former: KeyValueStore) {
        replaced = pinnedRevisions.count > 0 ? (former, pinnedRevisions) : nil
        pinnedRevisions = RevisionPins()
        plans = RevisionPins()
        for var read in queue.removeAll() {
            if read.job.body != nil {
                read.job.run = nil
                read.job.replacedStore = nil
            } else if read.job.replacedStore == nil {
                read.job.replacedStore = former
            }
            queue.append(read)
        }
    }

    /// Stops keeping history for the responses that are being sent in parts. The member calls this when it refuses
    /// clients. Its data may then be wrong, so no range may continue on a replaced store either.
    mutating func releaseHistory() {
        replaced = nil
        pinnedRevisions = RevisionPins()
        plans = RevisionPins()
    }

    /// Asks the large responses that block a compaction to release their history, and logs how many fail because their
    /// clients are too slow. See ``RevisionPins/revoke(before:idleTimeout:_:)``.
    mutating func revokePins(before revision: Int64, idleTimeout: Duration, _ context: MemberContext) {
        let count: Int = pinnedRevisions.revoke(before: revision, idleTimeout: idleTimeout, context)
        guard count > 0 else { return }
        context.log(
            .warn, "a compaction no longer waits for slow clients; their ranges fail",
            ["compact-revision": "\(revision)", "ranges": "\(count)"])
    }

    /// Returns whether any read needs history from before `revision`. A `RangePlan`, which another thread reads, never
    /// does, because it holds its own version of the file.
    func needsHistory(before revision: Int64) -> Bool {
        queue.needsHistory(before: revision) || pinnedRevisions.isNeeded(before: revision)
    }
}
