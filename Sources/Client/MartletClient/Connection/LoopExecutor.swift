package import NIOCore

/// A task executor that runs its jobs on an event loop, so that they proceed while a program keeps all of Swift's
/// threads busy.
package final class LoopExecutor: TaskExecutor {
    let loop: any EventLoop

    private init(_ loop: any EventLoop) { self.loop = loop }

    package static func of(_ loop: any EventLoop) -> LoopExecutor { LoopExecutor(loop) }

    package func enqueue(_ job: consuming ExecutorJob) {
        let job: UnownedJob = UnownedJob(job)
        loop.execute { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
}
