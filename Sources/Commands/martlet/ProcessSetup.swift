internal import CMartletProcess
internal import Glibc
internal import MartletPlatformLinux
internal import NIOCore
internal import NIOPosix

/// What the server and the proxies do before their first thread.
enum ProcessSetup {
    /// Beside the pools: the member's own, libdispatch's, and some for DNS. See ARCHITECTURE.md, "Threads".
    private static let singleThreads: Int = 16

    static func apply() {
        // The runtime's own report takes seconds, and prints memory that may hold clients' data.
        if getenv("SWIFT_BACKTRACE") == nil { martlet_report_crashes() }
        martlet_ignore_stray_signals()
        // The kernel takes the name from the file, also where a unit gives another one as the first argument.
        if let name = CommandLine.arguments.first?.split(separator: "/").last { martlet_name_process(String(name)) }
        Parallelism.limitArenas()
        FreeMemory.keepBuffers()
        // A hash of the backend takes a thread of NIO's shared pool for seconds, and must leave another one.
        NIOSingletons.blockingPoolThreadCountSuggestion = max(2, Parallelism.threads)
    }

    /// Ends the process if it may not have its threads.
    /// - Parameter pools: of ``Parallelism/threads`` each, besides NIO's shared one.
    static func requireThreads(pools: Int) {
        martlet_require_threads(Int32((pools + 1) * Parallelism.threads + singleThreads))
        // Started now, since other processes may use up a shared limit later.
        _ = NIOThreadPool.singleton
    }
}
