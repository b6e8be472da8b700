import Base
import Foundation
import MartletAuth
import MartletClientAPI
import MartletEtcdProto
import MartletMVCC
import StoreTestSupport
import SwiftProtobuf
import Synchronization

/// Runs the tasks that prefer it only when it is told to, on the caller's thread, so that a seed decides their order.
final class SteppedExecutor: TaskExecutor {
    private let jobs = Mutex<[UnownedJob]>([])

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        jobs.withLock { $0.append(job) }
    }

    /// Returns when every task waits or has ended.
    func run() {
        while let job = jobs.withLock({ $0.isEmpty ? nil : $0.removeFirst() }) {
            job.runSynchronously(on: asUnownedTaskExecutor())
        }
    }
}

/// The server's calls for one lock or election, on a real store. Each of their requests is applied in one step and
/// answered in another, and the test chooses the order of all steps.
///
/// All of it runs on the test's thread: its tasks run only inside ``SteppedExecutor/run()``.
final class CandidacyWorld: @unchecked Sendable {
    /// Changes a transaction on its way to the store.
    typealias Alteration = (inout Etcdserverpb_TxnRequest) -> Void

    let real: TestStore
    private let executor = SteppedExecutor()
    private let alter: Alteration
    /// What can happen next, by the number of the call that it belongs to.
    private(set) var steps: [(call: Int, perform: () throws -> Void)] = []
    /// The watches of calls that wait for the deletion of a key.
    private var watches: [(call: Int, key: Data, revision: Int64, events: LocalMember.Events.Continuation)] = []
    /// Decides whether the next step of a clean-up is refused.
    var refusesCleanUp: () -> Bool = { false }

    init(leases: [Int64], alter: @escaping Alteration) throws {
        real = try TestStore()
        self.alter = alter
        for lease in leases { real.store.grantLease(LeaseRecord(id: LeaseID(lease), timeToLive: 60)) }
    }

    /// The keys, oldest first.
    var queue: [Mvccpb_KeyValue] { get throws { try real.all().sorted { $0.createRevision < $1.createRevision } } }

    /// Runs a call until its first request.
    func begin(_ call: Int, _ body: @escaping @Sendable (LocalMember) async -> Void) -> Task<Void, Never> {
        let member = member(for: call)
        defer { executor.run() }
        return Task(executorPreference: executor) { await body(member) }
    }

    func schedule(for call: Int, _ perform: @escaping () throws -> Void) { steps.append((call, perform)) }

    func performStep(_ number: Int) throws {
        try steps.remove(at: number).perform()
        executor.run()
        for (place, watch) in watches.enumerated().reversed() where try wasDeleted(watch.key, after: watch.revision) {
            watches.remove(at: place)
            schedule(for: watch.call) { watch.events.yield(.with { $0.events = [.with { $0.type = .delete }] }) }
        }
    }

    private func wasDeleted(_ key: Data, after revision: Int64) throws -> Bool {
        try real.range(.with { $0.key = key }).kvs.first.map { $0.createRevision > revision } ?? true
    }

    private func member(for call: Int) -> LocalMember {
        LocalMember(
            CallCredentials(),
            call: { [self] method, message, credentials in
                try await withCheckedThrowingContinuation { caller in
                    schedule(for: call) { [self] in
                        let isRefused = credentials.credentials == .root && refusesCleanUp()
                        let result = isRefused ? .failure(EtcdError.timeout) : Result { try apply(method, message) }
                        schedule(for: call) { caller.resume(with: result) }
                    }
                }
            },
            auth: { _, _ in throw EtcdError.authNotEnabled },
            watch: { [self] key, _, revision, _ in
                let (events, continuation) = LocalMember.Events.makeStream()
                watches.append((call, key, revision, continuation))
                return events
            },
            retryInBackground: { [self] attempt in
                Task(executorPreference: executor) { while await !attempt() {} }
            })
    }

    private func apply(_ method: MartletClientAPI.Method, _ message: [UInt8]) throws -> [UInt8] {
        do {
            if method == .range { return try real.range(.init(serializedBytes: message)).serializedBytes() }
            var txn = try Etcdserverpb_TxnRequest(serializedBytes: message)
            alter(&txn)
            return try real.txn(txn).serializedBytes()
        } catch StoreError.rejected(let error) {
            throw error
        }
    }
}
