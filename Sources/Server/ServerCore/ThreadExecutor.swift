internal import MartletPlatformLinux
internal import Platform

/// Runs tasks on a thread of its own, which they may block.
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

    /// Call it from elsewhere, when all its tasks have ended.
    func stop() { thread.stop() }
}
