internal import CMartletMalloc
internal import Glibc

/// The number of threads in each of the server's pools. See docs/operating/sizing.md, "More cores".
package enum Parallelism {
    /// The default limit on the threads of a pool. The member's state machine runs on one thread at a time, so more
    /// threads would mostly cost memory.
    private static let usualLimit: Int = 8
    private static let fewestArenas: Int = 4

    package static let threads: Int = threads(
        processors: ProcessResources().processors ?? sysconf(Int32(_SC_NPROCESSORS_ONLN)),
        setting: getenv("GOMAXPROCS").map { String(cString: $0) })

    /// Returns the number of threads for a pool, which is at most the number of processors.
    /// - Parameter setting: the value of `GOMAXPROCS`. As in Go, a value that is not a positive number is ignored.
    package static func threads(processors: Int, setting: String?) -> Int {
        let wanted: Int? = setting.flatMap { Int($0) }.flatMap { $0 > 0 ? $0 : nil }
        return max(1, min(processors, wanted ?? usualLimit))
    }

    /// Limits the number of malloc's arenas, unless the environment sets it. glibc allows eight arenas for each
    /// processor of the host, and each arena keeps the free memory that a burst has left at its end. Call this before
    /// the thread pools start.
    package static func limitArenas() {
        let isTuned: Bool = getenv("GLIBC_TUNABLES").flatMap { strstr($0, "glibc.malloc.arena_max") } != nil
        if isTuned || getenv("MALLOC_ARENA_MAX") != nil { return }
        mallopt(M_ARENA_MAX, Int32(clamping: max(fewestArenas, threads / 2)))
    }
}
