import Glibc

/// Clocks for tests that bound the cost of an algorithm. They stand still while other programs have the processor.
package enum ProcessorTime {
    /// The time that all threads of this process have run.
    package static var ofProcess: Duration { read(CLOCK_PROCESS_CPUTIME_ID) }

    /// The time that the calling thread has run. Two readings compare only if no `await` is between them.
    package static var ofThread: Duration { read(CLOCK_THREAD_CPUTIME_ID) }

    private static func read(_ clock: clockid_t) -> Duration {
        var time = timespec()
        clock_gettime(clock, &time)
        return .seconds(time.tv_sec) + .nanoseconds(time.tv_nsec)
    }
}
