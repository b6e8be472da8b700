internal import Base
internal import Checkers
internal import Foundation
internal import MartletAuth
internal import MartletEtcdProto
internal import MartletMemberCore
internal import Platform
internal import Simulation
internal import SwiftProtobuf

/// A set of simulated clients that use a cluster in one way, through its API, and check the responses. A run calls
/// `start()`, later stops the `group`, and then calls `readFinalState()` and `judge()`.
package protocol Workload: AnyObject {
    var group: ClientGroup { get }
    /// Starts the clients. Called once the cluster has a leader.
    func start()
    /// Whether no operation is in flight. It must eventually become true after `group` has stopped.
    var isIdle: Bool { get }
    /// Starts the reads of the final state. Called after the faults have ended, when all members can answer.
    func readFinalState()
    /// Runs the checks that need the whole history, and so could not run when each response arrived.
    /// - Throws: the first ``Violation`` found.
    func judge() throws
    /// The counts of the workload's operations by name, for the summary of a run.
    var counts: [String: Int] { get }
}

extension Workload {
    package var isIdle: Bool { group.pending == 0 }
    package func readFinalState() {}
    package func judge() {}
    package var counts: [String: Int] { group.counts }
}

/// The state that the clients of one workload share: their own random generator, their calls in flight, and their
/// counters. A workload makes its calls and schedules its pauses through its group.
package final class ClientGroup {
    let host: any ClientHost
    var random: SeededGenerator
    private(set) var isStopped = false
    /// The number of calls in flight, plus the number of operations that are pausing between two calls.
    private(set) var pending = 0
    var counts: [String: Int] = [:]
    /// The mean pause of a client between two operations.
    private let pause: Duration

    package init(_ host: any ClientHost, seed: UInt64, pause: Duration = .milliseconds(200)) {
        self.host = host
        self.pause = pause
        random = SeededGenerator(seed: seed)
    }

    /// Stops the clients from beginning new operations. Operations in flight continue.
    package func stop() { isStopped = true }

    func count(_ name: String) { counts[name, default: 0] += 1 }

    /// Returns a random member, running or not, because clients know all endpoints.
    func anyMember() -> Int {
        let members = host.members
        return members[random.next(below: members.count)]
    }

    /// Runs `action` after a random pause, unless these clients have been stopped by then.
    func later(_ action: @escaping () throws -> Void) {
        let nanoseconds = random.next(below: Int(2 * pause.inNanoseconds) + 1)
        host.schedule(after: .nanoseconds(Int64(nanoseconds))) { [unowned self] in
            if !isStopped { try action() }
        }
    }

    /// Sends a request to `member`, or to a random member if that is nil. The default timeout is random, too.
    func call(
        _ body: ClientRequest.Body, at member: Int? = nil, credentials: ClientCredentials? = nil,
        timeout: Duration? = nil, _ done: @escaping (CallResult) throws -> Void
    ) {
        pending += 1
        let timeout = timeout ?? .milliseconds(Int64(200 + random.next(below: 1_500)))
        host.call(body, at: member ?? anyMember(), credentials: credentials, timeout: timeout) {
            [unowned self] result in
            pending -= 1
            try done(result)
        }
    }

    /// Requests a compaction, now and then a physical one.
    func compact(_ revision: Int64, _ done: @escaping (CallResult) throws -> Void) {
        host.compactedRevision = max(host.compactedRevision, revision)
        let request = Etcdserverpb_CompactionRequest.with {
            $0.revision = revision
            $0.physical = random.chance(1, in: 4)
        }
        call(.compaction(Requests.encoded(request)), done)
    }

    /// Runs `action` after `time`, even if these clients have been stopped, so that an operation in progress can
    /// finish.
    func wait(_ time: Duration, _ action: @escaping () throws -> Void) {
        pending += 1
        host.schedule(after: time) { [unowned self] in
            pending -= 1
            try action()
        }
    }

    /// Retries a request until it succeeds, at `member` if one is given, and otherwise at random members.
    func callUntilAnswered(
        _ body: ClientRequest.Body, at member: Int? = nil, _ done: @escaping ([UInt8]) throws -> Void
    ) {
        call(body, at: member, timeout: .seconds(2)) { [unowned self] result in
            if case .success(let bytes) = result { return try done(bytes) }
            wait(.milliseconds(100)) { [unowned self] in callUntilAnswered(body, at: member, done) }
        }
    }
}

/// Builds the etcd requests that workloads send, and decodes the responses.
enum Requests {
    static func range(_ key: String, to end: String = "", revision: Int64 = 0, serializable: Bool = false)
        -> ClientRequest.Body
    {
        let request = Etcdserverpb_RangeRequest.with {
            $0.key = Data(key.utf8)
            // Half of the keys are read as a range that contains one key, to exercise the code path of list requests.
            $0.rangeEnd = Data((end.isEmpty && (key.utf8.last ?? 0) % 2 == 1 ? key + "\0" : end).utf8)
            $0.revision = revision
            $0.serializable = serializable
        }
        return .range(encoded(request))
    }

    static func putOperation(_ key: String, _ value: String, lease: Int64 = 0) -> Etcdserverpb_RequestOp {
        .with {
            $0.requestPut.key = Data(key.utf8)
            $0.requestPut.value = Data(value.utf8)
            $0.requestPut.lease = lease
        }
    }

    static func put(_ key: String, _ value: String) -> ClientRequest.Body {
        .put(encoded(putOperation(key, value).requestPut))
    }

    static func delete(_ key: String, to end: String = "") -> ClientRequest.Body {
        let request = Etcdserverpb_DeleteRangeRequest.with {
            $0.key = Data(key.utf8)
            $0.rangeEnd = Data(end.utf8)
            $0.prevKv = true
        }
        return .deleteRange(encoded(request))
    }

    /// Returns a transaction that performs `changes` if the keys still have the given mod revisions; 0 means that a key
    /// must not exist.
    static func txn(
        ifUnchanged revisions: [String: Int64], _ changes: [Etcdserverpb_RequestOp]
    ) -> ClientRequest.Body {
        let request = Etcdserverpb_TxnRequest.with {
            $0.compare = revisions.sorted { $0.key < $1.key }.map { key, revision in
                .with {
                    $0.key = Data(key.utf8)
                    $0.target = .mod
                    $0.result = .equal
                    $0.modRevision = revision
                }
            }
            $0.success = changes
        }
        return .txn(encoded(request), .write)
    }

    static func encoded(_ message: some Message) -> [UInt8] {
        do { return try message.serializedBytes() } catch { preconditionFailure("cannot encode a request: \(error)") }
    }

    /// Decodes a response.
    /// - Throws: ``Violation`` if the bytes are not a valid message, because a real client could not continue.
    static func decoded<M: Message>(_ type: M.Type, _ bytes: [UInt8]) throws -> M {
        do { return try M(serializedBytes: bytes) } catch {
            throw Violation("clients can read the responses", "\(type): \(error)")
        }
    }
}

extension Mvccpb_KeyValue {
    var keyText: String { String(decoding: key, as: UTF8.self) }
    var valueText: String { String(decoding: value, as: UTF8.self) }
}
