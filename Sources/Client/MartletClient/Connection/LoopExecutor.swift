package import NIOCore
internal import Synchronization

/// Runs the tasks of calls on an event loop, in slices.
///
/// NIO reads no socket while its queue has tasks. Calls that are cancelled wait for no socket, so a flood of them would
/// keep every response unread. After each slice the jobs pause, and the loop's queue runs empty.
package final class LoopExecutor: TaskExecutor {
    /// Runs its jobs ahead of those that wait for a slice.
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
        /// Of the slice.
        var used: TimeAmount = .zero
    }

    private struct Reference {
        weak var executor: LoopExecutor?
    }

    private static let slice: TimeAmount = .milliseconds(2)
    private static let pause: TimeAmount = .microseconds(100)
    /// A loop has one executor at a time: two would fill each other's pauses. It ends with the last client there.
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
            // Behind what the jobs have left on the loop, such as a flush.
            if isOver { loop.execute { self.loop.scheduleTask(in: Self.pause) { self.run() } } }
            guard let job else { return }
            job.runSynchronously(on: asUnownedTaskExecutor())
        }
    }
}
