import Base
import Glibc
import MartletPlatformLinux
import Platform
import Synchronization
import TestSupport
import Testing

@Suite("FlatCombiner", .needsOwnProcess) struct FlatCombinerTests {
    /// What the iterations have seen.
    private struct Ledger {
        var seen: [Int] = []
        var threads: [UInt] = []
        var iterations = 0
        var idle: [Bool] = []
    }

    private typealias Combiner = FlatCombiner<Ledger, Int>

    private static var thread: UInt { UInt(pthread_self()) }

    /// A combiner whose first iteration, which its thread runs, is over.
    private func started(iteration: @escaping @Sendable (inout Ledger) -> Instant? = { _ in nil }) throws -> Combiner {
        let begun = Parker()
        let combiner = try Combiner(
            named: "combining", limit: 100_000, threads: LinuxThreads(), clock: LinuxClock(), state: Ledger()
        ) { ledger, batch, load in
            ledger.iterations += 1
            if ledger.iterations == 1 { begun.unpark() }
            ledger.seen += batch
            ledger.threads += batch.map { _ in Self.thread }
            ledger.idle += batch.map { _ in load == .idle }
            return iteration(&ledger)
        }
        #expect(begun.park(until: LinuxClock().now() + patience))
        return combiner
    }

    /// Starts threads that end at once.
    private struct IdleThreads: Threads {
        func makeParker() -> any Parking { LinuxThreads().makeParker() }

        func spawn(named name: String, body: sending @escaping () -> Void) throws(DiskError) -> any RunningThread {
            try LinuxThreads().spawn(named: name) {}
        }
    }

    /// A combiner whose deferred elements stay in the mailbox. A running thread may take them at any time.
    private func withIdleThread(limit: Int = 100_000) throws -> Combiner {
        try Combiner(
            named: "combining", limit: limit, threads: IdleThreads(), clock: LinuxClock(), state: Ledger()
        ) { ledger, batch, _ in
            ledger.iterations += 1
            ledger.seen += batch
            return nil
        }
    }

    private func ledger(_ combiner: Combiner) -> Ledger {
        var ledger = Ledger()
        combiner.stop(quiesce: { _ in }, finish: { ledger = $0 })
        return ledger
    }

    @Test("Elements of many threads are seen once each, those of one thread in order")
    func manyCallers() throws {
        let (callers, count) = (4, 20_000)
        let combiner = try started()
        let threads = try (0..<callers).map { caller in
            try spawnThread(named: "caller") {
                for i in 0..<count {
                    combiner.post(caller * count + i, at: i % 3 == 0 ? .thread : .here)
                }
            }
        }
        for thread in threads { thread.join() }
        let seen = ledger(combiner).seen
        #expect(seen.count == callers * count)
        for caller in 0..<callers {
            #expect(seen.filter { $0 / count == caller } == Array(caller * count..<(caller + 1) * count))
        }
    }

    @Test("A caller that finds the state free runs the iteration on its own thread")
    func ownThread() throws {
        let own = Self.thread
        let seenBy = Mutex<UInt>(0)
        let combiner = try started { ledger in
            seenBy.withLock { $0 = ledger.threads.last ?? 0 }
            return nil
        }
        let limit = LinuxClock().now() + patience
        var posted = 0
        var isSeen = false
        // The combiner's thread may run the first few iterations, and more on a busy machine.
        while !isSeen && LinuxClock().now() < limit {
            combiner.post(posted, as: posted % 2 == 0 ? .idle : .busy)
            posted += 1
            isSeen = seenBy.withLock { $0 == own }
        }
        #expect(isSeen)
        let ledger = ledger(combiner)
        #expect(ledger.seen == Array(0..<posted))
        for i in 0..<posted where ledger.threads[i] == own { #expect(ledger.idle[i] == (i % 2 == 0)) }
    }

    @Test("An iteration left to the thread does not run on the caller's thread")
    func otherThread() throws {
        let done = Parker()
        let combiner = try started { ledger in
            if ledger.seen.count == 1 { done.unpark() }
            return nil
        }
        combiner.post(7, at: .thread)
        #expect(done.park(until: LinuxClock().now() + patience))
        let ledger = ledger(combiner)
        #expect(ledger.seen == [7])
        #expect(ledger.threads.first != Self.thread)
    }

    @Test("Deferred elements are handled by runDeferred, or at the end")
    func deferred() throws {
        let combiner = try withIdleThread()
        combiner.post(1, at: .deferred)
        combiner.runDeferred()
        combiner.post(2, at: .deferred)
        let ledger = ledger(combiner)
        #expect(ledger.seen == [1, 2] && ledger.iterations == 2)
    }

    @Test("runDeferred leaves elements to the thread that was woken for them")
    func helpIsForWhatWasLeft() throws {
        let done = Parker()
        let combiner = try started { ledger in
            if ledger.seen.count == 200 { done.unpark() }
            return nil
        }
        for i in 0..<200 {
            combiner.post(i, at: .thread)
            combiner.runDeferred()
        }
        #expect(done.park(until: LinuxClock().now() + patience))
        let ledger = ledger(combiner)
        #expect(ledger.seen == Array(0..<200))
        #expect(!ledger.threads.contains(Self.thread))
    }

    @Test("The thread runs the iteration that is due, also when a caller's iteration set the deadline")
    func timer() throws {
        let done = Parker()
        let combiner = try started { ledger in
            if ledger.iterations >= 3 { done.unpark() }
            return ledger.iterations == 2 ? LinuxClock().now() + .milliseconds(1) : nil
        }
        combiner.post(1)
        #expect(done.park(until: LinuxClock().now() + patience))
        let ledger = ledger(combiner)
        #expect(ledger.iterations == 3)
        #expect(ledger.seen == [1])
    }

    @Test("Posted work is accepted when offered elements are refused") func roomForOwnWork() throws {
        let combiner = try withIdleThread(limit: 2)
        #expect(combiner.offer(1, at: .deferred) && combiner.offer(2, at: .deferred))
        for i in 3...100 { combiner.post(i, at: .deferred) }
        #expect(!combiner.offer(-1, at: .deferred))
        #expect(ledger(combiner).seen == Array(1...100))
    }

    @Test("Stop handles waiting elements, then those posted by quiesce, and refuses later ones")
    func stop() throws {
        let combiner = try withIdleThread(limit: 2)
        #expect(combiner.offer(1, at: .deferred) && combiner.offer(2, at: .deferred))
        #expect(!combiner.offer(3, at: .deferred))
        var order: [[Int]] = []
        combiner.stop(
            quiesce: {
                order.append($0.seen)
                combiner.post(4)
            }, finish: { order.append($0.seen) })
        #expect(order == [[1, 2], [1, 2, 4]])
        #expect(!combiner.offer(5))
    }
}
