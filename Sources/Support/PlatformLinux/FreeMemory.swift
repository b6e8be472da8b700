internal import CMartletMalloc
internal import Glibc

/// Returns freed heap memory to the system; glibc does so only for the end of a heap.
package enum FreeMemory {
    /// The shortest interval between two calls of `malloc_trim`. At this interval, faulting the released memory back in
    /// costs less than 1 %.
    private static let seconds: UInt32 = 3

    /// Tunes malloc to keep freed buffers of up to 3 MiB in the heap for reuse, unless the environment already tunes
    /// malloc. Mapping each buffer anew costs a page fault per 4 KiB, and those faults would take most of the time of a
    /// typical list request. Keeping larger buffers would fragment the heap, and triple the peak memory in a burst of
    /// list requests.
    package static func keepBuffers() {
        if getenv("GLIBC_TUNABLES").flatMap({ strstr($0, "_threshold") }) != nil { return }
        mallopt(M_MMAP_THRESHOLD, 3 << 20)
        mallopt(M_TRIM_THRESHOLD, 64 << 20)
    }

    /// Starts a thread that periodically returns free memory to the system. If the thread cannot be created, the
    /// process keeps its memory.
    package static func returnRegularly() {
        _ = try? spawnThread(named: "memory") {
            var pause: UInt32 = seconds
            while true {
                sleep(pause)
                let time: Duration = ContinuousClock().measure { malloc_trim(0) }
                // `malloc_trim` locks the heaps, and is slow when they are fragmented, so pause longer after a slow
                // trim.
                pause = max(seconds, UInt32(clamping: (time * 100).components.seconds))
            }
        }
    }
}
