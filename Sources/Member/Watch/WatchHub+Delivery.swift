internal import Base
internal import MartletMVCC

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
        case .leaderLost, .ended: break
        case .published(let batch, let header):
            self.header = header
            publish(batch, reserve)
        case .changes(let batch): read(batch)
        case .compacted(let revision): readFailed(compacted: revision)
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
        var header = header
        header.revision = batch.last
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
        for group in groups.indices where !groups[group].synced.isEmpty { unsync(groups[group].synced, from: cursor) }
        wakeFuture()
    }

    private mutating func wakeFuture() {
        while let (watcher, cursor) = future.first, cursor <= log.last + 1 {
            future.remove(watcher)
            place(watcher)
        }
    }

    // MARK: Catching up

    /// Delivers older changes to the watches that are behind, one watch after the other.
    /// - Parameter limit: approximate number of events to examine.
    public mutating func work(limit: Int = 10_000, reserve: Reserve = { _, _ in true }) {
        var left = limit
        while left > 0, let number = lagging.popFirst() {
            guard let watcher = watchers[number] else { preconditionFailure("no watch \(number)") }
            // Prefer changes that are already in memory for another watch's large response. Reading them from the store
            // again would put a second copy of a large revision into memory.
            var shared: EventRun? = held.first { watcher.cursor != compacted && serves($0, watcher) }.map(EventRun.init)
            if watcher.cursor > log.last || streams[watcher.stream]?.isBlocked(limits) ?? true {
                place(number)
            } else if watcher.cursor != compacted,
                let position = log.position(of: watcher.cursor, for: groups[watcher.group].subject)
            {
                // Read from the recent changes in memory. A watch at the compaction revision must not do so, because
                // only the store knows which changes of that revision remain.
                left -= readLog(number, watcher, from: position, reserve)
            } else if shared != nil || history.map({ serves($0.run.firstBatch, watcher) }) ?? false {
                let subject: WatchSubject = groups[watcher.group].subject
                var encoder = EventEncoder(subject, limits)
                var cursor: Int64 = watcher.cursor
                left -=
                    shared?.encode(subject, from: &cursor, limit: limits.responseBytes, into: &encoder)
                    ?? history?.run.encode(subject, from: &cursor, limit: limits.responseBytes, into: &encoder) ?? 0
                left -= encoder.byteCount / Self.bytesPerEvent
                advance(number, watcher, to: cursor, encoder, reserve)
                if let run = history?.run, cursor <= run.last { history?.endPosition = lagging.endPosition }
            } else {
                watchers[number]?.place = .unread(position: unread.append(number))
            }
        }
        if let end = history?.endPosition, lagging.startPosition >= end { history = nil }
        readStore()
    }

    /// Whether a batch has the next changes that a watch needs.
    private func serves(_ batch: EventBatch, _ watcher: Watcher) -> Bool {
        let subject = groups[watcher.group].subject
        return watcher.cursor >= batch.first && watcher.cursor <= batch.last
            && !subject.lacksPrevious(in: batch) && (batch.keys?.covers(subject.range) ?? true)
    }

    /// Delivers up to one response of matching events to a watch that is behind, from the recent changes in memory.
    /// - Returns: the approximate number of events examined.
    private mutating func readLog(_ number: Int, _ watcher: Watcher, from position: Int, _ reserve: Reserve) -> Int {
        let subject = groups[watcher.group].subject
        var encoder = EventEncoder(subject, limits)
        var cursor = watcher.cursor
        let seen: Int = log.encode(subject, at: position, from: &cursor, limit: limits.responseBytes, into: &encoder)
        advance(number, watcher, to: cursor, encoder, reserve)
        return seen + encoder.byteCount / Self.bytesPerEvent
    }

    /// Sends the events in `encoder` to a watch, and lets the watch continue at revision `cursor`.
    private mutating func advance(
        _ number: Int, _ watcher: Watcher, to cursor: Int64, _ encoder: EventEncoder, _ reserve: Reserve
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
        place(number)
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
        guard readingFrom == nil, history == nil, !unread.isEmpty else { return }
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
        let read: HistoryRead = HistoryRead(
            first: cursor, keys: KeyRangeSet(subjects.map(\.range)),
            withPrevious: KeyRangeSet(subjects.filter(\.hasPrevious).map(\.range)),
            bytes: buffers * limits.unsentBytes, slices: scale * Self.slicesPerRead)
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
                place(number)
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
