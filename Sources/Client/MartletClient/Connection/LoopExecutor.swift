package import NIOCore
internal import Synchronization

/// A task executor that runs the client's calls on an event loop, in time slices.
///
/// NIO reads no socket while its task queue is not empty. Cancelled calls never wait for a socket, so a flood of them
/// would keep every response unread. The executor therefore pauses after each slice, which lets the queue run empty.
package final class LoopExecutor: TaskExecutor {
    /// An executor that hands each job straight to the event loop. Its jobs therefore overtake those that are queued in
    /// the enclosing `LoopExecutor`.
    final class Urgent: TaskExecutor {
        private let loop: any EventLoop

        fileprivate init(_ loop: any EventLoop) { self.loop = loop }

        func enqueue(_ job: consuming ExecutorJob) {
            let job: UnownedJob = UnownedJob(job)
            loop.execute { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
        }
    }

    private struct State {
        var jobs: CircularBuffer<UnownedJob> = CircularBuffer()
        var isScheduled: Bool = false
        /// The time that jobs have run since the executor last paused to let the event loop read its sockets.
        var used: TimeAmount = .zero
    }

    private struct Reference {
        weak var executor: LoopExecutor?
    }

    private static let slice: TimeAmount = .milliseconds(2)
    private static let pause: TimeAmount = .microseconds(100)
    /// All live executors, at most one for each event loop. An executor pauses so that its loop can read sockets, and a
    /// second one would keep the loop busy during those pauses. The references are weak, so an executor is freed with
    /// the last client on its loop.
    private static let all: Mutex<[Reference]> = Mutex([])

    let loop: any EventLoop
    let urgent: Urgent
    private let state: Mutex<State> = Mutex(State())

    package static func of(_ loop: any EventLoop) -> LoopExecutor {
        all.withLock { all in
            all.removeAll { $0.executor == nil }
            if let known = all.compactMap(\.executor).first(where: { $0.loop === loop }) { return known }
            let executor: LoopExecutor = LoopExecutor(loop)
            all.append(Reference(executor: executor))
            return executor
        }
    }

    private init(_ loop: any EventLoop) {
        self.loop = loop
        urgent = Urgent(loop)
    }

    package func enqueue(_ job: consuming ExecutorJob) {
        let job: UnownedJob = UnownedJob(job)
        let wasScheduled: Bool = state.withLock { state in
            state.jobs.append(job)
            defer { state.isScheduled = true }
            return state.isScheduled
        }
        if !wasScheduled { loop.execute { self.run() } }
    }

    private func run() {
        let start: NIODeadline = .now()
        while true {
            let (job, isOver): (UnownedJob?, Bool) = state.withLock { state in
                let used: TimeAmount = state.used + (.now() - start)
                if state.jobs.isEmpty {
                    state.isScheduled = false
                    state.used = used
                }
                guard !state.jobs.isEmpty, used >= Self.slice else { return (state.jobs.popFirst(), false) }
                state.used = .zero
                return (nil, true)
            }
            // Pause so that the event loop can read its sockets. The pause starts only after the loop has run the work
            // that is already queued on it, such as a flush.
            if isOver { loop.execute { self.loop.scheduleTask(in: Self.pause) { self.run() } } }
            guard let job else { return }
            job.runSynchronously(on: asUnownedTaskExecutor())
        }
    }
}
