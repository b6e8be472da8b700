internal import Base
internal import MartletMVCC

/// The next events of a watch that is behind. They also serve any watch with the same subject and cursor.
struct CatchUp: Sendable {
    let subject: WatchSubject
    /// The cursor of the watch before it receives the events.
    let start: Int64
    /// The cursor of the watch after it has received the events.
    var end: Int64
    var events: EventEncoder
    var isFromLog: Bool = false
}

// Delivers changes to the watches.
extension WatchHub {
    /// Identical watches each get a copy of a large response. This limits the total size of those copies, as a multiple
    /// of `WatchLimits.unsentBytes`.
    private static let streamBuffersAtOnce: Int = 64
    /// The number of response bytes that count as the same amount of work as examining one event.
    private static let bytesPerEvent: Int = 4 << 10
    /// The member reads older changes from the store in short steps. When few watches wait, it answers after this many
    /// steps, even if it has found few changes.
    private static let slicesPerRead: Int = 32
    /// A read of older changes grows with the number of watches that wait for it: by its base size for every this many
    /// watches.
    private static let watchesPerReadSize: Int = 1024
    /// A read of the store is at most this many times as large as one for a single watch.
    private static let largestReadScale: Int = 32

    /// Handles a message from the member: new changes, or the answer to a request.
    public mutating func receive(_ report: FeedMessage, reserve: Reserve = { _, _ in true }) {
        switch report {
        case .answer(let answer, let request, let header):
            self.header = header
            receive(answer, to: request)
        case .permitted(let reader, let request): permit(reader, for: request)
        case .accessChanged(let auth): checkAccess(by: auth)
        case .tenantsChanged(let changed): adopt(changed)
        case .leaderLost, .ended: break
        case .published(let batch, let header):
            self.header = header
            publish(batch, reserve)
        case .changes(let batch): read(batch)
        case .compacted(let revision): readFailed(compacted: revision)
        case .confirmedRevision(let revision): cancelWatches(aheadOf: revision)
        }
    }

    /// Delivers new changes of the store to the watches that are up to date. Revisions that were already received are
    /// ignored.
    private mutating func publish(_ batch: EventBatch, _ reserve: Reserve) {
        guard isSubscribed, batch.last > log.last else { return }
        let former = log.last
        guard log.append(batch) else { return unsyncAll(from: former + 1) }
        // Copy `self.index`, because the loop below mutates `self` while it searches the index.
        let index = index
        for (position, event) in batch.events.enumerated() where event.revision > former {
            index.forEachGroup(of: batch.key(of: event)) { group in
                guard groups[group].subject.admits(event) else { return }
                if groups[group].matches.isEmpty { touched.append(group) }
                groups[group].matches.append(position)
            }
        }
        for group in touched { deliver(batch, to: group, from: former + 1, reserve) }
        touched.removeAll(keepingCapacity: true)
        wakeFuture()
        notifyAwaitedProgress()
    }

    /// Delivers the events of `batch` to the up-to-date watches in a group of identical watches. The events are encoded
    /// once for the whole group.
    private mutating func deliver(_ batch: EventBatch, to group: Int, from cursor: Int64, _ reserve: Reserve) {
        if mustPostpone(group) { return postpone(batch, for: group, from: cursor) }
        let subject = groups[group].subject
        if subject.lacksPrevious(in: batch) {
            // These watches need previous values, but the member sent `batch` before it learned that. They must read
            // the changes again.
            groups[group].matches.removeAll(keepingCapacity: true)
            return unsync(groups[group].synced, from: cursor)
        }
        var encoder = EventEncoder(subject, limits)
        for position in groups[group].matches { encoder.append(at: position, of: batch) }
        groups[group].matches.removeAll(keepingCapacity: true)
        let before: Int = effort
        broadcast(encoder, to: group, from: cursor, reserve)
        if hasTenants { charge(effort - before, to: groups[group].party) }
    }

    /// Sends a group's events, from revision `cursor` to the end of the log, to all watches in its `synced` list.
    mutating func broadcast(_ encoder: consuming EventEncoder, to group: Int, from cursor: Int64, _ reserve: Reserve) {
        var header = header
        header.revision = log.last
        let count = encoder.count
        let bytes = encoder.byteCount
        if bytes > limits.responseBytes,
            bytes * groups[group].synced.count > Self.streamBuffersAtOnce * limits.unsentBytes
        {
            // A copy of this response for each watch would take too much memory. So treat the watches as behind: each
            // then reads the changes in parts from `log`.
            return unsync(groups[group].synced, from: cursor)
        }
        let response: EventResponse = encoder.finish(header)
        var blocked: [Int] = []
        for number in groups[group].synced {
            guard let watcher = watchers[number] else { preconditionFailure("no watch \(number)") }
            if streams[watcher.stream]?.isBlocked(limits) ?? true || !send(response, to: number, watcher, reserve) {
                blocked.append(number)
            }
        }
        eventsSent += UInt64(count * (groups[group].synced.count - blocked.count))
        if !blocked.isEmpty { unsync(blocked, from: cursor) }
    }

    private mutating func reserveMemory(_ bytes: Int, _ stream: Int, _ reserve: Reserve) -> Bool {
        if reserve(bytes, stream) { return true }
        streams[stream]?.awaitsMemory = true
        return false
    }

    /// Appends a response to the output of a watch's stream.
    /// - Returns: false if `reserve` refuses the memory for the response.
    private mutating func send(_ response: EventResponse, to number: Int, _ watcher: Watcher, _ reserve: Reserve)
        -> Bool
    {
        if hasTenants, streams[watcher.stream]?.hasOutput == false { effort += WatchWork.write }
        switch response {
        case .short(let bytes):
            guard reserveMemory(bytes.count, watcher.stream, reserve) else { return false }
            let isFirst = streams[watcher.stream]?.append { out in
                // Reserve space for the watch ID too, or appending it would copy a large response once more.
                if out.isEmpty { out.reserveCapacity(bytes.count + WatchResponse.idBytes) }
                out.append(contentsOf: bytes)
                WatchResponse.appendID(watcher.id, to: &out)
            }
            if isFirst ?? false { streamsWithOutput.append(watcher.stream) }
            count(bytes: bytes.count, sentTo: watcher)
        case .long(var long):
            let batches = long.batches
            let users = groups[watcher.group].users
            let added: Int = held.addedBytes(of: batches)
            // Sending a response in pieces keeps its unencoded changes in memory. That is worthwhile only if a whole
            // encoded response for each watch would take more memory.
            long.isInPieces = streams[watcher.stream]?.takesPieces == true && added / users < long.byteCount * 3 / 4
            long.watchID = watcher.id
            let output: Int = long.outputBytes(limits)
            guard reserveMemory(output + (output < long.byteCount ? added : 0), watcher.stream, reserve) else {
                return false
            }
            held.hold(batches, for: watcher.stream)
            streams[watcher.stream]?.begin(long)
            appendNextPart(of: watcher.stream)
            count(bytes: long.byteCount, sentTo: watcher)
        }
        watchers[number]?.hasSent = true
        return true
    }

    /// Marks up-to-date watches as behind, because they could not receive new changes. They catch up from revision
    /// `cursor`.
    private mutating func unsync(_ numbers: some Sequence<Int>, from cursor: Int64) {
        let cursor = limits.has(.loseOnResync) ? log.last + 1 : limits.has(.repeatOnResync) ? cursor - 1 : cursor
        for number in numbers {
            leaveGroup(number)
            watchers[number]?.cursor = cursor
            place(number)
        }
    }

    /// Marks all up-to-date watches as behind, because the changes from revision `cursor` on were not all received. The
    /// watches then read the missing changes from the store.
    mutating func unsyncAll(from cursor: Int64) {
        for group in groups.indices where !groups[group].synced.isEmpty {
            if groups[group].isPostponed {
                takeBacklogEvents(of: group)
            } else {
                unsync(groups[group].synced, from: cursor)
            }
        }
        wakeFuture()
    }

    private mutating func wakeFuture() {
        while let (watcher, cursor) = future.first, cursor <= log.last + 1 {
            future.remove(watcher)
            place(watcher)
        }
    }

    // MARK: Catching up

    /// Delivers older changes to the watches that are behind, one watch after the other, and serves the tenants whose
    /// work waits for a turn.
    /// - Parameter limit: approximate number of events to examine. While there are tenants, `WatchLimits.stepWork`
    ///   lowers it.
    /// - Returns: the streams whose held requests were handled, so that they may take further ones.
    @discardableResult
    public mutating func work(limit: Int = 10_000, reserve: Reserve = { _, _ in true }) -> [Int] {
        let limit: Int = hasTenants ? min(limit, limits.stepWork) : limit
        var left = limit
        while left > 0, let number = lagging.popFirst() {
            let before: Int = effort
            let examined: Int = catchUp(number, sharesRead: true, reserve)
            left -= hasTenants ? effort - before : examined
        }
        var admitted: [Int] = []
        if !waitingParties.isEmpty {
            admitted = takeTurns(limit: limit, reserve)
            notifyAwaitedProgress()
        }
        lastCatchUp = nil
        removeClosedWatches(limit: limit)
        if let end = history?.endPosition, lagging.startPosition >= end { history = nil }
        readStore()
        return admitted
    }

    /// Delivers up to one response to a watch that was taken from its queue, and files the watch again.
    /// - Parameter sharesRead: whether the watch comes from `lagging`.
    /// - Returns: the approximate number of events examined.
    @discardableResult
    mutating func catchUp(_ number: Int, sharesRead: Bool, _ reserve: Reserve) -> Int {
        guard let watcher = watchers[number] else { preconditionFailure("no watch \(number)") }
        effort += WatchWork.visit
        if watcher.cursor > log.last || streams[watcher.stream]?.isBlocked(limits) ?? true {
            place(number)
            return 0
        }
        guard let (next, examined) = nextEvents(of: watcher) else {
            awaitStore(number, party: groups[watcher.group].party)
            return 0
        }
        effort += examined
        let needsHistory: Bool = !next.isFromLog && history.map { next.end <= $0.run.last } ?? false
        advance(number, watcher, to: next.end, next.events, sharesRead: sharesRead && needsHistory, reserve)
        if needsHistory { history?.endPosition = lagging.endPosition }
        return examined + next.events.byteCount / Self.bytesPerEvent
    }

    /// Encodes up to one response of events for a watch that is behind, or returns nil if they are not in memory.
    private mutating func nextEvents(of watcher: Watcher) -> (next: CatchUp, examined: Int)? {
        let subject: WatchSubject = groups[watcher.group].subject
        if let last = lastCatchUp, last.start == watcher.cursor, last.subject == subject { return (last, 0) }
        var next = CatchUp(
            subject: subject, start: watcher.cursor, end: watcher.cursor, events: EventEncoder(subject, limits))
        let bytes: Int = limits.responseBytes
        let examined: Int
        if watcher.cursor != compacted, let position = log.position(of: watcher.cursor, for: subject) {
            // Read from the recent changes in memory. A watch at the compaction revision must not do so, because only
            // the store knows which changes of that revision remain.
            let workLimit: Int? = hasTenants ? limits.stepWork : nil
            examined = log.encode(
                subject, at: position, from: &next.end, limit: bytes, workLimit: workLimit, into: &next.events)
            next.isFromLog = true
        } else if let batch = held.first(where: { watcher.cursor != compacted && serves($0, watcher) }) {
            // Prefer changes that are already in memory for another watch's large response. Reading them from the store
            // again would put a second copy of a large revision into memory.
            var run = EventRun(batch)
            examined = run.encode(subject, from: &next.end, limit: bytes, into: &next.events)
        } else if history.map({ serves($0.run.firstBatch, watcher) }) ?? false {
            examined = history?.run.encode(subject, from: &next.end, limit: bytes, into: &next.events) ?? 0
        } else {
            return nil
        }
        if hasTenants { lastCatchUp = next }
        return (next, examined)
    }

    /// Lets a watch wait for a read of the store.
    private mutating func awaitStore(_ number: Int, party: Int) {
        if hasTenants {
            let position: Int = parties[party].unadmitted.append(number)
            watchers[number]?.place = .unadmitted(position: position, party: UInt16(party))
        } else {
            watchers[number]?.place = .unread(position: unread.append(number))
        }
    }

    /// Whether a batch has the next changes that a watch needs.
    private func serves(_ batch: EventBatch, _ watcher: Watcher) -> Bool {
        let subject = groups[watcher.group].subject
        return watcher.cursor >= batch.first && watcher.cursor <= batch.last
            && !subject.lacksPrevious(in: batch) && (batch.keys?.covers(subject.range) ?? true)
    }

    /// Sends the events in `encoder` to a watch, and lets the watch continue at revision `cursor`.
    mutating func advance(
        _ number: Int, _ watcher: Watcher, to cursor: Int64, _ encoder: EventEncoder, sharesRead: Bool = false,
        _ reserve: Reserve
    ) {
        precondition(cursor >= watcher.cursor, "a watch goes back from \(watcher.cursor) to \(cursor)")
        if !encoder.isEmpty {
            var header = header
            header.revision = cursor - 1
            let count: Int = encoder.count
            guard send(encoder.finish(header), to: number, watcher, reserve) else { return place(number) }
            eventsSent += UInt64(count)
        }
        watchers[number]?.cursor = cursor
        place(number, sharesRead: sharesRead)
    }

    /// Requests older changes from the store, for all watches that wait for them.
    ///
    /// Every second read begins at the lowest revision that any watch needs. That read also serves each watch whose
    /// revision it passes, so any number of watches cost at most two passes over the history. The other reads are for
    /// the watch that has waited longest, so that it need not wait for a watch that is far behind it.
    ///
    /// Handling an answer visits every waiting watch. So an answer has only the keys that those watches want, and it
    /// covers more of the history when more watches wait. Otherwise the cost would be the number of watches times the
    /// length of the history.
    private mutating func readStore() {
        guard readingFrom == nil, history == nil else { return }
        admitReaders()
        guard !unread.isEmpty else { return }
        let waiting: [Watcher] = unread.all.compactMap { watchers[$0] }
        readsForLowestCursor.toggle()
        let cursor: Int64 = waiting.prefix(readsForLowestCursor ? .max : 1).reduce(.max) { min($0, $1.cursor) }
        var subjects: [WatchSubject] = []
        var seenGroups: Set<Int> = []
        for watcher in waiting where watcher.cursor >= cursor && seenGroups.insert(watcher.group).inserted {
            subjects.append(groups[watcher.group].subject)
        }
        readingFrom = cursor
        let scale: Int = min(1 + waiting.count / Self.watchesPerReadSize, Self.largestReadScale)
        // Read no more than the waiting streams can buffer. Further events would be dropped, and read again later.
        let buffers: Int = min(scale, Set(waiting.lazy.map(\.stream)).count)
        // An answer is scanned or sorted without interruption, so it is small while tenants share the event loop.
        let bytes: Int = hasTenants ? limits.responseBytes : buffers * limits.unsentBytes
        let read: HistoryRead = HistoryRead(
            first: cursor, keys: KeyRangeSet(subjects.map(\.range)),
            withPrevious: KeyRangeSet(subjects.filter(\.hasPrevious).map(\.range)),
            bytes: bytes, slices: scale * Self.slicesPerRead)
        feedRequests.append(.changes(read))
    }

    /// Handles the requested changes from the store.
    private mutating func read(_ batch: EventBatch) {
        guard readingFrom == batch.first else { return }
        readingFrom = nil
        assert(batch.last >= batch.first, "the store is older than a watch that has caught up so far")
        for number in unread.removeAll() {
            guard let watcher = watchers[number] else { preconditionFailure("no watch \(number)") }
            if watcher.cursor > log.last || serves(batch, watcher) {
                place(number, sharesRead: true)
            } else {
                watchers[number]?.place = .unread(position: unread.append(number))
            }
        }
        // Keep `batch` for `work(limit:reserve:)`, which delivers it in steps because there may be many watches.
        if lagging.isEmpty { readStore() } else { history = (EventRun(batch), lagging.endPosition) }
    }

    /// Handles a store read that failed because of a compaction, and ends the watches that need the compacted
    /// revisions.
    private mutating func readFailed(compacted: Int64) {
        guard readingFrom != nil else { return }
        readingFrom = nil
        for number in unread.removeAll() {
            guard let watcher = watchers[number] else { preconditionFailure("no watch \(number)") }
            if limits.has(.passOverCompacted) {
                watchers[number]?.cursor = max(watcher.cursor, compacted)
                watchers[number]?.place = .unread(position: unread.append(number))
            } else if watcher.cursor < compacted {
                watchers[number]?.place = .none
                remove(number)
                sendCompacted(watcher.id, on: watcher.stream, compacted)
            } else {
                watchers[number]?.place = .unread(position: unread.append(number))
            }
        }
        readStore()
        leaveIfUnwatched()
    }
}
