internal import CMartletProcess
internal import Glibc
internal import MartletPlatformLinux
internal import NIOCore
internal import NIOPosix

/// The process-wide setup that the server and the proxies do before they start their first thread.
enum ProcessSetup {
    /// The number of threads that belong to no thread pool: the member's dedicated threads, libdispatch's, and some for
    /// DNS. See ARCHITECTURE.md, "Threads".
    private static let singleThreads: Int = 16

    static func apply() {
        // Use our own crash report: the Swift runtime's takes seconds, and prints memory that may hold clients' data.
        if getenv("SWIFT_BACKTRACE") == nil { martlet_report_crashes() }
        martlet_ignore_stray_signals()
        // The kernel names the process after its executable, even if a systemd unit passes another name as the first
        // argument.
        if let name = CommandLine.arguments.first?.split(separator: "/").last { martlet_name_process(String(name)) }
        Parallelism.limitArenas()
        FreeMemory.keepBuffers()
        // Hashing the backend occupies a thread of NIO's shared pool for seconds, so the pool needs at least two.
        NIOSingletons.blockingPoolThreadCountSuggestion = max(2, Parallelism.threads)
    }

    /// Ends the process if the system's limits do not allow all the threads that it needs.
    /// - Parameter pools: the number of pools with ``Parallelism/threads`` threads each, besides NIO's shared pool.
    static func requireThreads(pools: Int) {
        martlet_require_threads(Int32((pools + 1) * Parallelism.threads + singleThreads))
        // Start NIO's pool now, because other processes may use up a shared limit on threads later.
        _ = NIOThreadPool.singleton
    }
}
