internal import CMartletMalloc
internal import Glibc

/// The number of threads in each of the server's pools. See docs/operating/sizing.md, "More cores".
package enum Parallelism {
    /// Iterations run one at a time, so further threads would mostly cost memory.
    private static let usualLimit: Int = 8
    private static let fewestArenas: Int = 4

    package static let threads: Int = threads(
        processors: ProcessResources().processors ?? sysconf(Int32(_SC_NPROCESSORS_ONLN)),
        setting: getenv("GOMAXPROCS").map { String(cString: $0) })

    /// - Parameter setting: the value of `GOMAXPROCS`. As in Go, one that is no positive number is ignored.
    package static func threads(processors: Int, setting: String?) -> Int {
        let wanted: Int? = setting.flatMap { Int($0) }.flatMap { $0 > 0 ? $0 : nil }
        return max(1, min(processors, wanted ?? usualLimit))
    }

    /// Bounds the number of malloc's arenas, unless the environment sets it. glibc allows eight for each processor of
    /// the host, and each keeps what a burst has left at its end. To be called before the pools start.
    package static func limitArenas() {
        let isTuned: Bool = getenv("GLIBC_TUNABLES").flatMap { strstr($0, "glibc.malloc.arena_max") } != nil
        if isTuned || getenv("MALLOC_ARENA_MAX") != nil { return }
        mallopt(M_ARENA_MAX, Int32(clamping: max(fewestArenas, threads / 2)))
    }
}
