internal import MartletPlatformLinux
internal import Platform

/// A task executor with a dedicated thread, which its tasks may block.
final class ThreadExecutor: TaskExecutor {
    private let thread: WorkerThread<@Sendable () -> Void>

    init(named name: String) throws(DiskError) {
        thread = try WorkerThread(named: name, threads: LinuxThreads(), clock: LinuxClock()) { jobs in
            for job in jobs { job() }
            return nil
        }
    }

    func enqueue(_ job: consuming ExecutorJob) {
        let job: UnownedJob = UnownedJob(job)
        thread.post { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }

    /// Stops the thread. Call this from another thread, after all tasks of the executor have ended.
    func stop() { thread.stop() }
}
