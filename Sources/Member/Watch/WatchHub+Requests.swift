internal import MartletAuth
internal import MartletMVCC

// Handles the requests of clients in order. A request that needs the member's revision delays the following requests on
// its stream, so that the responses keep their order.
extension WatchHub {
    /// Handles a client's request. Its response may have to wait for an answer of the member.
    public mutating func receive(_ request: WatchRequest, on stream: Int) {
        guard streams[stream] != nil else { preconditionFailure("stream \(stream) is not open") }
        if !hold(request, on: stream) { handle(request, on: stream) }
    }

    mutating func handle(_ request: WatchRequest, on stream: Int) {
        // Forget the user of a stream without watches. Auth changes are announced only while there are watches, so
        // authentication may have been switched off unnoticed.
        if streams[stream].map({ $0.watchers.isEmpty && $0.requests.count == 0 }) == true {
            streams[stream]?.reader = .anonymous
        }
        var feedRequest: UInt64 = 0
        switch request {
        case .create(let description):
            feedRequest = ask(stream, description.subject.range, hasPrevious: description.subject.hasPrevious)
        case .progress: feedRequest = ask(stream, nil, hasPrevious: false)
        case .cancel(let id):
            // To cancel a watch that a compaction has ended, ask the member for the current revision. No changes arrive
            // while there are no watches, so `log.last` may be stale.
            if streams[stream]?.compacted.contains(id) ?? false { feedRequest = ask(stream, nil, hasPrevious: false) }
        }
        streams[stream]?.requests.append(.init(request: request, feedRequest: feedRequest, answer: nil))
        waitingRequests += 1
        answerRequests(of: stream)
    }

    private mutating func ask(_ stream: Int, _ range: KeyRange?, hasPrevious: Bool) -> UInt64 {
        lastRequestNumber += 1
        let id = FeedRequest.ID(number: lastRequestNumber, stream: stream)
        feedRequests.append(.revision(id, range: range, hasPrevious: hasPrevious))
        return lastRequestNumber
    }

    /// Handles the member's answer with its revision. The stream may have been closed and reopened in the meantime.
    mutating func receive(_ answer: FeedResponse, to request: FeedRequest.ID) {
        if case .revision(_, let compacted, let published, _) = answer {
            self.compacted = max(self.compacted, compacted)
            follow(from: published)
        }
        if streams[request.stream]?.requests.note(answer, to: request.number) ?? false {
            answerRequests(of: request.stream)
        }
        leaveIfUnwatched()
    }

    /// Restarts `log`, the recent changes in memory, after revision `published` if it has missed changes. That happens
    /// when the last watch was closed with its stream and a new watch was created later: the member sends no changes in
    /// between.
    private mutating func follow(from published: Int64) {
        let former = log.last
        guard !isSubscribed || published > former else { return }
        log = EventLog(after: published, byteLimit: limits.logBytes)
        if isSubscribed { unsyncAll(from: former + 1) }
        isSubscribed = true
    }

    /// Answers those requests of a stream for which the member's answer has arrived.
    private mutating func answerRequests(of stream: Int) {
        while let next = streams[stream]?.requests.first, next.feedRequest == 0 || next.answer != nil {
            streams[stream]?.requests.removeFirst()
            waitingRequests -= 1
            if streams[stream]?.isRevoked == true { continue }
            switch (next.request, next.answer) {
            case (.create(let description), .revision(let current, let compacted, _, let floor)?):
                create(description, on: stream, current: current, compacted: max(compacted, floor))
            case (.create, .refused(let reason, let current)?): refuse(stream, reason, current)
            case (_, .unavailable(let error)?): failures.append((stream, error))
            case (.progress, .revision(let current, _, _, _)?):
                if streams[stream]?.awaitedProgress == nil { awaitingProgress.append(stream) }
                streams[stream]?.awaitedProgress = current
                notifyAwaitedProgress()
            case (.cancel(let id), .revision(let current, _, _, _)?): cancel(id, on: stream, current)
            case (.cancel(let id), _): cancel(id, on: stream, log.last)
            case (.progress, _), (.create, nil): break
            }
        }
    }

    private mutating func create(_ description: WatchDescription, on stream: Int, current: Int64, compacted: Int64) {
        if description.startRevision < 0 {
            return refuse(stream, "etcdserver: mvcc: required revision has been compacted", current)
        }
        if description.subject.range.isEmpty { return refuse(stream, "mvcc: watcher range is empty", current) }
        guard description.id == 0 || streams[stream]?.watchers[description.id] == nil else {
            return refuse(stream, "mvcc: duplicate watch ID provided on the WatchStream", current)
        }
        guard let id = description.id != 0 ? description.id : streams[stream]?.makeID() else { return }
        streams[stream]?.compacted.remove(id)
        if !limits.has(.eventsBeforeCreated) { confirm(id, on: stream, current) }
        if description.startRevision > 0, description.startRevision < compacted {
            return sendCompacted(id, on: stream, compacted)
        }
        let next = (limits.has(.beginTooEarly) ? log.last : current) + 1
        let watcher = Watcher(
            stream: stream, id: id, group: takeGroup(description.subject),
            cursor: description.startRevision > 0 ? description.startRevision : next,
            notifiesProgress: description.notifiesProgress)
        let number: Int
        if let free = freeWatchers.popLast() {
            watchers[free] = watcher
            number = free
        } else {
            watchers.append(watcher)
            number = watchers.count - 1
        }
        streams[stream]?.watchers[id] = number
        place(number)
        checkStart(of: number, current: current)
        if limits.has(.eventsBeforeCreated) {
            work()
            confirm(id, on: stream, current)
        }
    }

    private mutating func confirm(_ id: Int64, on stream: Int, _ current: Int64) {
        respond(on: stream) { header, out in
            header.revision = current
            WatchResponse.append(header, id: id, isCreated: true, to: &out)
        }
    }

    private mutating func refuse(_ stream: Int, _ reason: String, _ current: Int64) {
        respond(on: stream) { header, out in
            header.revision = current
            WatchResponse.append(header, id: -1, isCreated: true, isCancelled: true, reason: reason, to: &out)
        }
    }

    private mutating func cancel(_ id: Int64, on stream: Int, _ current: Int64) {
        if let number = streams[stream]?.watchers[id] {
            remove(number)
        } else if streams[stream]?.compacted.remove(id) == nil {
            return
        }
        respond(on: stream) { header, out in
            header.revision = current
            WatchResponse.append(header, id: id, isCancelled: true, to: &out)
        }
        leaveIfUnwatched()
    }

    /// Tells the client that the history for its watch has been compacted. The client may then cancel the watch, or
    /// create another one with its ID.
    mutating func sendCompacted(_ id: Int64, on stream: Int, _ compacted: Int64) {
        streams[stream]?.compacted.insert(id)
        respond(on: stream) { header, out in
            WatchResponse.append(header, id: id, isCancelled: true, compactRevision: compacted, to: &out)
        }
    }

    mutating func respond(on stream: Int, _ encode: (inout ResponseHeader, inout [UInt8]) -> Void) {
        if streams[stream]?.isClosed == true { return }
        var header = header
        header.revision = 0
        streams[stream]?.unsentAnswers += 1
        if streams[stream]?.append({ encode(&header, &$0) }) ?? false { streamsWithOutput.append(stream) }
    }

    // MARK: Progress

    /// Sends a progress notification to those watches of a stream that requested it and have received no events since
    /// the last call.
    public mutating func notifyProgress(of stream: Int) {
        guard let ids = streams[stream]?.watchers.keys.sorted(), streams[stream]?.isBlocked(limits) == false else {
            return
        }
        let current = log.last
        for id in ids {
            guard let number = streams[stream]?.watchers[id], let watcher = watchers[number], watcher.notifiesProgress
            else { continue }
            watchers[number]?.hasSent = false
            guard !watcher.hasSent, isSynced(watcher) else { continue }
            respond(on: stream) { header, out in
                header.revision = current
                WatchResponse.append(header, id: id, to: &out)
            }
        }
    }

    /// Answers each client's progress request once the changes up to the revision at the time of that request have
    /// arrived. As in etcd, a stream gets no answer if it has no watch, or if one of its watches is behind or starts at
    /// a future revision. If a watch only waits for its tenant's turn, the answer waits with it.
    mutating func notifyAwaitedProgress() {
        if awaitingProgress.isEmpty { return }
        var waiting: [Int] = []
        swap(&waiting, &awaitingProgress)
        for stream in waiting {
            guard let awaited = streams[stream]?.awaitedProgress else { continue }
            guard awaited <= log.last && !waitsForTurn(stream) || limits.has(.progressAhead) else {
                awaitingProgress.append(stream)
                continue
            }
            streams[stream]?.awaitedProgress = nil
            guard areAllSynced(on: stream) || limits.has(.progressAhead) else { continue }
            let current = limits.has(.progressAhead) ? awaited : log.last
            respond(on: stream) { header, out in
                header.revision = current
                WatchResponse.append(header, id: -1, to: &out)
            }
        }
    }

    private func areAllSynced(on stream: Int) -> Bool {
        guard let numbers = streams[stream]?.watchers.values, !numbers.isEmpty else { return false }
        return numbers.allSatisfy { watchers[$0].map(isSynced) ?? false }
    }
}
