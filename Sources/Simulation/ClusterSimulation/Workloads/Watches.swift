internal import Base
internal import Checkers
internal import Foundation
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletMemberCore
internal import MartletWatch
internal import Platform
internal import Simulation
internal import SwiftProtobuf

/// A workload in which some clients write a few keys, and others watch them while moving from member to member. Each
/// watch must receive every event exactly once, in order, and in whole revisions.
package final class Watches: Workload {
    private static let keys = ["watch/a", "watch/b", "watch/c", "watch/d"]
    private static let rule = "watches receive every event once"
    private static let end = "watch0"

    /// The state of a watching client, which has one watch at a time.
    private struct Watcher {
        var trace = 0
        var stream: WatchControls?
        /// The serial number of the client's current stream. Events from its earlier streams are ignored.
        var attempt = 0
    }

    package let group: ClientGroup
    private let requestsProgress: Bool
    private let writers: Int
    private var watchers: [Watcher]
    private var checker = WatchChecker()
    private var traces: [WatchTrace] = []
    private var lastValue = 0
    /// The revision of the write that the workload makes at the end of a run. All open watches must report that write.
    private var lastRevision: Int64?

    /// - Parameters:
    ///   - clients: the number of clients. A third of them write, and the others watch.
    ///   - requestsProgress: whether the watchers request progress notifications.
    package init(_ group: ClientGroup, clients: Int, requestsProgress: Bool = true) {
        self.group = group
        self.requestsProgress = requestsProgress
        writers = max(1, clients / 3)
        watchers = Array(repeating: Watcher(), count: max(1, clients - writers))
    }

    package var counts: [String: Int] {
        ["watches": traces.count, "events": traces.reduce(0) { $0 + $1.eventCount }]
    }

    package func start() {
        for _ in 0..<writers { group.later { [unowned self] in try write() } }
        for client in watchers.indices {
            beginTrace(client, from: nil)
            open(client)
        }
    }

    // MARK: Writers

    private func write() throws {
        lastValue += 1
        let again = { [unowned self] in group.later { [unowned self] in try write() } }
        let key = Self.keys[group.random.next(below: Self.keys.count)]
        switch group.random.next(below: 10) {
        case 0, 1: delete(key, again)
        case 2, 3: put(Self.keys.filter { _ in group.random.chance(1, in: 2) } + [key], again)
        case 4 where group.random.chance(1, in: 8): compact(again)
        default: put([key], again)
        }
    }

    private func put(_ keys: [String], _ done: @escaping () -> Void) {
        let keys = Set(keys).sorted()
        let value = "\(lastValue)"
        let changes = keys.map { ObservedChange($0, value) }
        group.call(Requests.txn(ifUnchanged: [:], keys.map { Requests.putOperation($0, value) })) {
            [unowned self] result in
            if case .success(let bytes) = result {
                checker.write(changes, at: try Requests.decoded(Etcdserverpb_TxnResponse.self, bytes).header.revision)
            } else {
                checker.mayHaveWritten(changes)
            }
            done()
        }
    }

    private func delete(_ key: String, _ done: @escaping () -> Void) {
        group.call(Requests.delete(key)) { [unowned self] result in
            if case .success(let bytes) = result {
                let response = try Requests.decoded(Etcdserverpb_DeleteRangeResponse.self, bytes)
                if response.deleted > 0 { checker.write([ObservedChange(key, nil)], at: response.header.revision) }
            } else {
                checker.mayHaveWritten([ObservedChange(key, nil)])
            }
            done()
        }
    }

    private func compact(_ done: @escaping () -> Void) {
        guard let newest = traces.compactMap({ $0.lastEvent?.revision }).max() else { return done() }
        let revision = newest - Int64(group.random.next(below: 60))
        guard revision > 0 else { return done() }
        group.compact(revision) { _ in done() }
    }

    // MARK: Watchers

    private func beginTrace(_ client: Int, from start: Int64?) {
        let key = Self.keys[group.random.next(below: Self.keys.count)]
        var subject = ObservedSubject(key, to: group.random.chance(2, in: 3) ? Self.end : nil)
        subject.hasPrevious = group.random.chance(1, in: 2)
        watchers[client].trace = traces.count
        traces.append(WatchTrace("watch \(traces.count) of \(key) from \(start ?? 0)", subject, from: start))
    }

    /// Opens the client's watch at any member that runs.
    private func open(_ client: Int) {
        let number = watchers[client].trace
        let subject = traces[number].subject
        var wanted = WatchSubject(
            KeyRange(key: Array(subject.key.utf8), rangeEnd: Array((subject.end ?? "").utf8)))
        wanted.hasPrevious = subject.hasPrevious
        wanted.allowsFragments = group.random.chance(1, in: 3)
        var description = WatchDescription(wanted)
        description.startRevision = traces[number].resumeRevision ?? 0
        watchers[client].attempt += 1
        let attempt = watchers[client].attempt
        let isSlow = group.random.chance(1, in: 3)
        let slowness: Duration = .milliseconds(isSlow ? Int64(20 + group.random.next(below: 300)) : 0)
        let stream = group.host.watch(description, at: group.anyMember(), slowness: slowness) { [unowned self] event in
            guard watchers[client].attempt == attempt else { return }
            switch event {
            case .response(let response): try receive(response, client, number)
            case .lost: reopen(client, after: .milliseconds(5))
            }
        }
        watchers[client].stream = stream
        if stream == nil { return open(client, after: .milliseconds(50)) }
        // The client moves to another member after a random time.
        let stay = Duration.milliseconds(Int64(300 + group.random.next(below: 6_000)))
        group.host.schedule(after: stay) { [unowned self] in leave(client, attempt) }
    }

    private func receive(_ response: Etcdserverpb_WatchResponse, _ client: Int, _ number: Int) throws {
        traces[number].receive(ObservedResponse(response))
        if let fault = traces[number].fault { throw Violation(Self.rule, "\(traces[number].name): \(fault)") }
        if requestsProgress, group.random.chance(1, in: 6) { watchers[client].stream?.requestProgress() }
        guard traces[number].isOver else { return }
        // The watch was cancelled because its history was compacted, so the client starts a new watch at the compaction
        // revision.
        watchers[client].stream?.close()
        if group.isStopped { return }
        beginTrace(client, from: response.compactRevision > 0 ? response.compactRevision : nil)
        open(client)
    }

    private func leave(_ client: Int, _ attempt: Int) {
        guard !group.isStopped, watchers[client].attempt == attempt, let stream = watchers[client].stream else {
            return
        }
        if requestsProgress, group.random.chance(1, in: 3) { return stream.requestProgress() }
        stream.close()
        reopen(client, after: .zero)
    }

    /// Resumes a client's watch on a new stream after `pause`, because the client has lost or closed its stream.
    private func reopen(_ client: Int, after pause: Duration) {
        watchers[client].stream = nil
        let number = watchers[client].trace
        guard !traces[number].isOver else { return }
        traces[number].reopen()
        open(client, after: pause)
    }

    private func open(_ client: Int, after pause: Duration) {
        let attempt = watchers[client].attempt
        group.host.schedule(after: pause) { [unowned self] in
            if watchers[client].attempt == attempt { open(client) }
        }
    }

    // MARK: The end

    /// Whether the workload has nothing left to wait for. Before its end-of-run write, that means no calls are in
    /// flight. Afterwards, it means that all open watches have reported that write.
    package var isIdle: Bool {
        guard let lastRevision else { return group.pending == 0 }
        return watchers.allSatisfy { watcher in
            let trace = traces[watcher.trace]
            return trace.isOver || (trace.isActive && trace.resumeRevision ?? 0 > lastRevision)
        }
    }

    package func readFinalState() {
        lastValue += 1
        let value = "\(lastValue)"
        lastRevision = .max - 1
        let operations = Self.keys.map { Requests.putOperation($0, value) }
        putLast(Requests.txn(ifUnchanged: [:], operations), Self.keys.map { ObservedChange($0, value) })
    }

    private func putLast(_ body: ClientRequest.Body, _ changes: [ObservedChange]) {
        group.call(body, timeout: .seconds(2)) { [unowned self] result in
            guard case .success(let bytes) = result else {
                checker.mayHaveWritten(changes)
                return group.wait(.milliseconds(100)) { [unowned self] in putLast(body, changes) }
            }
            let revision = try Requests.decoded(Etcdserverpb_TxnResponse.self, bytes).header.revision
            checker.write(changes, at: revision)
            lastRevision = revision
        }
    }

    package func judge() throws {
        checker.compact(group.host.compactedRevision)
        if let wrong = checker.violation(of: traces, through: lastRevision ?? 0) {
            throw Violation(Self.rule, "\(wrong)")
        }
    }
}
