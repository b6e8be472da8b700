internal import MartletMVCC

// Shares the event loop's time among tenants. A step lasts from one `takeOutput` to the next. In each step a party gets
// `WatchLimits.stepWork` at once. Its further work waits in its `turns`, and `work` serves the parties round robin.
extension WatchHub {
    /// A stream's caller keeps further requests to itself while this many wait for their turn.
    private static let heldRequestLimit: Int = 64
    /// The search for the watches of closed streams passes this many other watches for one unit of work.
    private static let watchesPerUnit: Int = 8

    /// Serves the waiting work of the parties, until `limit` units of work are done.
    /// - Returns: the streams whose held requests were handled.
    mutating func takeTurns(limit: Int, _ reserve: Reserve) -> [Int] {
        let end: Int = effort + limit
        var admitted: [Int] = []
        while effort < end, let party = waitingParties.popFirst() {
            let turn: WatchParty.Turn = parties[party].turns.removeFirst()
            if !parties[party].turns.isEmpty { waitingParties.append(party) }
            effort += WatchWork.visit
            switch turn {
            case .backlog(let group): deliverBacklog(of: group, until: end, reserve)
            case .catchUp(let stream): catchUp(stream: stream, until: end, reserve)
            case .requests(let stream):
                handleHeldRequests(of: stream, until: end)
                admitted.append(stream)
            }
        }
        return admitted
    }

    private mutating func enqueue(_ turn: WatchParty.Turn, for party: Int) {
        if parties[party].turns.isEmpty { waitingParties.append(party) }
        parties[party].turns.append(turn)
    }

    private func immediateWork(of party: Int) -> Int {
        parties[party].immediateWork.step == step ? parties[party].immediateWork.amount : 0
    }

    /// Records work that was done for a party without a turn.
    mutating func charge(_ amount: Int, to party: Int) {
        parties[party].immediateWork = (step, immediateWork(of: party) + amount)
    }

    // MARK: New events

    /// Returns whether the new events of a group must wait for a turn.
    func mustPostpone(_ group: Int) -> Bool {
        if groups[group].isPostponed { return true }
        guard hasTenants else { return false }
        return groups[group].synced.count > limits.fewWatches
            || immediateWork(of: groups[group].party) >= limits.stepWork
    }

    /// Adds the matching events of `batch` to a group's backlog. The time does not depend on the number of watches.
    /// - Parameter cursor: the next revision that the watches need, unless the group is postponed already.
    mutating func postpone(_ batch: EventBatch, for group: Int, from cursor: Int64) {
        let subject: WatchSubject = groups[group].subject
        if !groups[group].isPostponed {
            groups[group].isPostponed = true
            backlogs[group] = GroupBacklog(cursor: cursor, events: EventEncoder(subject, limits))
            enqueue(.backlog(group: group), for: groups[group].party)
        }
        defer { groups[group].matches.removeAll(keepingCapacity: true) }
        guard var events = takeBacklogEvents(of: group), !subject.lacksPrevious(in: batch) else { return }
        for position in groups[group].matches { events.append(at: position, of: batch) }
        guard events.byteCount <= limits.responseBytes, backlogBytes + events.byteCount <= limits.logBytes else {
            return
        }
        backlogBytes += events.byteCount
        backlogs[group]?.events = events
    }

    /// Removes the events from a group's backlog. Unless they are put back, its watches catch up on their own.
    @discardableResult
    mutating func takeBacklogEvents(of group: Int) -> EventEncoder? {
        guard let events = backlogs[group]?.events.take() else { return nil }
        backlogBytes -= events.byteCount
        return events
    }

    /// Delivers a group's backlog to as many watches as the step allows. Those then join another group of the same
    /// subject, because they are ahead of the rest.
    private mutating func deliverBacklog(of group: Int, until end: Int, _ reserve: Reserve) {
        guard let backlog = backlogs[group] else { preconditionFailure("group \(group) has no backlog") }
        if let events = backlog.events, !groups[group].isRetired, groups[group].synced.count <= limits.fewWatches {
            broadcast(events, to: group, from: backlog.cursor, reserve)
            return endBacklog(of: group)
        }
        repeat {
            guard let number = groups[group].synced.last else { break }
            leaveGroup(number)
            watchers[number]?.cursor = backlog.cursor
            guard let watcher = watchers[number] else { preconditionFailure("no watch \(number)") }
            effort += WatchWork.visit
            if let events = backlog.events, streams[watcher.stream]?.isBlocked(limits) == false {
                advance(number, watcher, to: log.last + 1, events, reserve)
            } else {
                place(number)
            }
        } while effort < end
        if groups[group].synced.isEmpty { return endBacklog(of: group) }
        enqueue(.backlog(group: group), for: groups[group].party)
    }

    private mutating func endBacklog(of group: Int) {
        takeBacklogEvents(of: group)
        backlogs[group] = nil
        groups[group].isPostponed = false
        freeIfUnused(group)
    }

    /// Returns whether a watch of the stream is behind only because its turn has not come.
    func waitsForTurn(_ stream: Int) -> Bool {
        guard !waitingParties.isEmpty, let state = streams[stream] else { return false }
        if state.hasCatchUpTurn { return true }
        return state.watchers.values.contains { number in
            guard let watcher = watchers[number], case .synced = watcher.place else { return false }
            return groups[watcher.group].isPostponed
        }
    }

    // MARK: Catching up

    /// Gives a stream a turn for its parked watches, in the party of the first of them.
    mutating func enqueueCatchUp(of stream: Int) {
        guard streams[stream]?.hasCatchUpTurn == false, streams[stream]?.isBlocked(limits) == false,
            let first = streams[stream]?.parked.first, let watcher = watchers[first]
        else { return }
        streams[stream]?.hasCatchUpTurn = true
        enqueue(.catchUp(stream: stream), for: groups[watcher.group].party)
    }

    private mutating func catchUp(stream: Int, until end: Int, _ reserve: Reserve) {
        repeat {
            guard streams[stream]?.isBlocked(limits) == false, let number = streams[stream]?.parked.popFirst() else {
                break
            }
            catchUp(number, sharesRead: false, reserve)
        } while effort < end
        streams[stream]?.hasCatchUpTurn = false
        enqueueCatchUp(of: stream)
    }

    /// Lets further watches take part in the reads of the store, up to `WatchLimits.readersOfTenant` of each party.
    mutating func admitReaders() {
        guard parties.contains(where: { !$0.unadmitted.isEmpty }) else { return }
        var readers: [Int] = Array(repeating: 0, count: parties.count)
        for watcher in unread.all.compactMap({ watchers[$0] }) { readers[groups[watcher.group].party] += 1 }
        for party in parties.indices {
            while readers[party] < limits.readersOfTenant, let number = parties[party].unadmitted.popFirst() {
                watchers[number]?.place = .unread(position: unread.append(number))
                readers[party] += 1
            }
        }
    }

    // MARK: Requests

    /// Returns whether so many requests of a stream wait for their turn that the caller should keep further ones. It
    /// passes them on when ``work(limit:reserve:)`` returns the stream.
    public func holdsEnoughRequests(of stream: Int) -> Bool {
        streams[stream]?.heldRequests.count ?? 0 >= Self.heldRequestLimit
    }

    /// Queues a request for a turn, if its party has had its share of the step or an earlier request waits.
    /// - Returns: false if the caller must handle the request now.
    mutating func hold(_ request: WatchRequest, on stream: Int) -> Bool {
        if streams[stream]?.heldRequests.isEmpty == true {
            guard hasTenants, request != .progress else { return false }
            let party: Int = party(of: request, on: stream)
            if parties[party].turns.isEmpty, immediateWork(of: party) < limits.stepWork {
                charge(WatchWork.request, to: party)
                return false
            }
            enqueue(.requests(stream: stream), for: party)
        }
        streams[stream]?.heldRequests.append(request)
        return true
    }

    private mutating func handleHeldRequests(of stream: Int, until end: Int) {
        // The answers will cause a write to the stream's socket.
        effort += WatchWork.write
        repeat {
            guard let request = streams[stream]?.heldRequests.popFirst() else { break }
            handle(request, on: stream)
            effort += WatchWork.request
        } while effort < end
        if let next = streams[stream]?.heldRequests.first {
            enqueue(.requests(stream: stream), for: party(of: next, on: stream))
        } else {
            // An empty slice would keep its storage.
            streams[stream]?.heldRequests = []
        }
    }

    private func party(of request: WatchRequest, on stream: Int) -> Int {
        switch request {
        case .create(let description): return party(of: description.subject)
        case .cancel(let id):
            guard let number = streams[stream]?.watchers[id], let watcher = watchers[number] else { break }
            return groups[watcher.group].party
        case .progress: break
        }
        return WatchParty.others
    }

    // MARK: Closing

    /// Removes watches of closed streams, until `limit` units of work are done. It searches `watchers` in a circle,
    /// because the order of a stream's dictionary differs from run to run, and sorting it would take too long.
    mutating func removeClosedWatches(limit: Int) {
        guard closingStreams > 0 else { return }
        var left: Int = limit * Self.watchesPerUnit
        while left > 0, closingStreams > 0 {
            sweepPosition = (sweepPosition + 1) % watchers.count
            left -= 1
            guard let stream = watchers[sweepPosition]?.stream, streams[stream]?.isClosed == true else { continue }
            remove(sweepPosition)
            left -= WatchWork.removal * Self.watchesPerUnit
        }
        leaveIfUnwatched()
    }
}
