internal import Base
internal import MartletAdmission
internal import MartletEtcdProto
internal import MartletMVCC
internal import Platform

/// What a range or a read-only transaction has to read, and how far it has come.
struct ReadJob {
    /// The staleness limit that the response must meet.
    var age: StateAge?
    /// The request, or nil for the reads of a write transaction that has already been applied.
    var body: ClientRequest.Body?
    /// The progress of the read, or nil before it has begun.
    var run: ReadRun?
    /// The store that `run` reads, if a snapshot has replaced it.
    var replacedStore: KeyValueStore?
    /// Whether the transaction is wrapped in another one in the log; see ``NestedTxn``.
    var isNested = false
    var rows: Rows = .unchecked
    var party: Party = .outside

    /// The progress of loading the rows that a read needs next from disk; see ``ColdRows``.
    enum Rows { case unchecked, missing, requested, fetched }

    /// Whether the read has one of the limited slots for running reads in the ``ReadQueue``. It keeps the slot until it
    /// ends.
    var hasPlace: Bool = false

    fileprivate var waitsForRows: Bool { rows == .missing || rows == .requested }
}

/// A client's read that could not be finished at once, and continues in slices between other requests.
struct QueuedRead {
    let id: PendingID
    let client: ClientKey
    var job: ReadJob

    fileprivate var reader: Reader { Reader(party: job.party, client: client) }
}

/// A client as the reader of one party's keys. A proxy's connection reads for many parties.
private struct Reader: Hashable {
    let party: Party
    let client: ClientKey
}

/// Schedules long reads, which run in short steps called *slices*. Parties get slices in turn, and so do the
/// clients of each party, however many reads each has.
///
/// Only a limited number of reads are *active* and get slices; fewer if their responses take much memory. A client or
/// a tenant gets a further active slot only while it holds fewer slots than are free. Scheduling a slice takes
/// O(`activeLimit`).
struct ReadQueue {
    /// The maximum number of long reads that are in progress at once. Further ones wait.
    static let activeLimit = 64

    /// The reads in progress. Those of each client are in the order in which they run next.
    private var active: [QueuedRead] = []
    /// The clients with a read in progress, in the order in which they are served next.
    private var roundRobin: [Reader] = []
    private var waiting: [Reader: FIFO<QueuedRead>] = [:]
    /// The parties whose reads have not started, and the clients of each, in the order in which they may start one.
    private var waitingParties = FIFO<Party>()
    private var waitingReaders: [Party: FIFO<Reader>] = [:]
    private var waitingCount = 0

    var count: Int { active.count + waitingCount }
    var isEmpty: Bool { active.isEmpty }

    func contains(_ party: Party) -> Bool { waitingReaders[party] != nil || roundRobin.contains { $0.party == party } }

    mutating func append(_ read: QueuedRead) {
        let reader = read.reader
        if read.job.hasPlace || waiting[reader] == nil && hasPlace(for: reader.party) && hasPlace(for: reader) {
            return putBack(read)
        }
        if waitingReaders[reader.party] == nil { waitingParties.append(reader.party) }
        if waiting[reader] == nil { waitingReaders[reader.party, default: FIFO()].append(reader) }
        var read: QueuedRead = read
        read.job.rows = .unchecked
        // Memory is bounded only for the reads in progress. This read has to wait for a slot, so it drops its partial
        // response and restarts later.
        if read.job.body != nil { read.job.run = nil }
        waiting[reader, default: FIFO()].append(read)
        waitingCount += 1
        checkInvariants()
    }

    private func hasPlace(for reader: Reader) -> Bool {
        active.count { $0.client == reader.client && $0.job.party == reader.party } < Self.activeLimit - active.count
    }

    private func hasPlace(for party: Party) -> Bool {
        party == .outside || active.count { $0.job.party == party } < Self.activeLimit - active.count
    }

    /// Returns the position in `active` of the read that runs next.
    private func next(holding limit: Int, skipping isBusy: (Party) -> Bool) -> Int? {
        func size(_ position: Int) -> Int { active[position].job.run?.byteCount ?? 0 }
        if active.indices.reduce(0, { $0 + size($1) }) > limit {
            return active.indices.max { size($0) < size($1) }.flatMap { active[$0].job.waitsForRows ? nil : $0 }
        }
        guard active.contains(where: { !$0.job.waitsForRows }) else { return nil }
        for reader in roundRobin where !isBusy(reader.party) {
            if let next = active.firstIndex(where: { $0.reader == reader && !$0.job.waitsForRows }) { return next }
        }
        return nil
    }

    func hasNext(holding limit: Int, skipping isBusy: (Party) -> Bool = { _ in false }) -> Bool {
        !active.isEmpty && next(holding: limit, skipping: isBusy) != nil
    }

    /// Removes and returns the read that runs next.
    /// - Parameters:
    ///   - limit: The bytes of unfinished responses in memory above which the largest one is finished first.
    ///   - isBusy: Whether a party has to wait although it is its turn.
    mutating func takeNext(holding limit: Int, skipping isBusy: (Party) -> Bool) -> QueuedRead? {
        guard let next = next(holding: limit, skipping: isBusy) else { return nil }
        let read = active.remove(at: next)
        let reader = read.reader
        roundRobin.removeAll { $0 == reader }
        if roundRobin.contains(where: { $0.party != reader.party }) {
            roundRobin = roundRobin.filter { $0.party != reader.party } + roundRobin.filter { $0.party == reader.party }
        }
        if active.contains(where: { $0.reader == reader }) { roundRobin.append(reader) }
        checkInvariants()
        return read
    }

    /// Returns an unfinished read from `takeNext` to the queue.
    mutating func putBack(_ read: QueuedRead) {
        active.append(read)
        active[active.count - 1].job.hasPlace = true
        if !roundRobin.contains(read.reader) { roundRobin.append(read.reader) }
        checkInvariants()
    }

    /// Advances the reads whose loading of rows from disk is at the stage `former` to the stage `state`, and returns
    /// them.
    mutating func advance(from former: ReadJob.Rows, to state: ReadJob.Rows) -> [QueuedRead] {
        var changed: [QueuedRead] = []
        for position in active.indices where active[position].job.rows == former {
            active[position].job.rows = state
            changed.append(active[position])
        }
        return changed
    }

    /// Starts waiting reads in the slots that finished reads have freed.
    mutating func refill() {
        var skipped: [Party] = []
        // `activeLimit` passes are enough. A client or a tenant is skipped only if it already has a read in progress,
        // and there are fewer of those than that.
        for _ in 0..<Self.activeLimit where active.count < Self.activeLimit {
            guard let party = waitingParties.popFirst() else { break }
            guard hasPlace(for: party), let reader = waitingReaders[party]?.popFirst() else {
                skipped.append(party)
                continue
            }
            let read = hasPlace(for: reader) ? waiting[reader]?.popFirst() : nil
            if waiting[reader]?.isEmpty ?? true { waiting[reader] = nil } else { waitingReaders[party]?.append(reader) }
            if waitingReaders[party]?.isEmpty ?? true {
                waitingReaders[party] = nil
            } else {
                waitingParties.append(party)
            }
            if let read {
                waitingCount -= 1
                putBack(read)
            }
        }
        for party in skipped { waitingParties.append(party) }
        assert(!active.isEmpty || waitingCount == 0, "\(waitingCount) reads wait, and none is active")
        checkInvariants()
    }

    /// Whether any read needs history from before `revision`.
    func needsHistory(before revision: Int64) -> Bool {
        func isOlder(_ read: QueuedRead) -> Bool {
            read.job.replacedStore == nil && read.job.run.map { $0.revision < revision } ?? false
        }
        return active.contains(where: isOlder) || waiting.values.contains { $0.elements.contains(where: isOlder) }
    }

    /// Removes and returns all reads for which `isLeaving` is true, those of each client in order. O(n).
    mutating func removeAll(where isLeaving: (QueuedRead) -> Bool = { _ in true }) -> [QueuedRead] {
        let readers: [Reader] = waitingParties.elements.flatMap { waitingReaders[$0]?.elements ?? [] }
        let all = active + readers.flatMap { waiting[$0]?.elements ?? [] }
        let leaving = all.filter(isLeaving)
        if leaving.isEmpty { return [] }
        active = []
        roundRobin = []
        waiting = [:]
        waitingParties = FIFO()
        waitingReaders = [:]
        waitingCount = 0
        for read in all where !isLeaving(read) { append(read) }
        assert(count + leaving.count == all.count, "\(all.count - leaving.count - count) reads are lost")
        return leaving
    }

    private func checkInvariants() {
        precondition(active.count <= Self.activeLimit, "\(active.count) reads are active")
        assert(Set(roundRobin) == Set(active.map(\.reader)), "a client gets no slices, or has no reads")
        assert(Set(roundRobin).count == roundRobin.count, "a client gets two slices in a round")
        assert(
            waitingReaders.values.reduce(0) { $0 + $1.elements.count } == waiting.count,
            "a client gets no free place, or two in a round")
        assert(waiting.values.reduce(0) { $0 + $1.elements.count } == waitingCount, "not all waiting reads are counted")
        assert(waiting.values.allSatisfy { !$0.isEmpty }, "a client without waiting reads gets a free place")
        assert(
            waiting.allSatisfy { reader, reads in reads.elements.allSatisfy { $0.reader == reader } },
            "a read takes the place of another client")
    }
}

/// A first-in, first-out queue with amortised O(1) operations.
private struct FIFO<Element> {
    private var storage: [Element] = []
    private var first = 0

    var isEmpty: Bool { first == storage.count }
    var elements: ArraySlice<Element> { storage[first...] }

    mutating func append(_ element: Element) { storage.append(element) }

    mutating func popFirst() -> Element? {
        if isEmpty { return nil }
        defer {
            first += 1
            if isEmpty || first > 1024 && first > storage.count / 2 {
                storage.removeFirst(first)
                first = 0
            }
        }
        return storage[first]
    }
}
