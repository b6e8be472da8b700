internal import CMartletMalloc
internal import Glibc

/// Returns freed heap memory to the system; glibc does so only for the end of a heap.
package enum FreeMemory {
    /// Long enough that the page faults of buffers which are needed again cost less than 1 %.
    private static let seconds: UInt32 = 3

    /// Lets freed buffers of up to 3 MiB stay in the heap for the next message, unless the environment tunes malloc. A
    /// new mapping for each costs a page fault for every 4 KiB, which is most of the time of a usual list. Larger ones
    /// would fragment the heap, and triple the peak of a storm of lists.
    package static func keepBuffers() {
        if getenv("GLIBC_TUNABLES").flatMap({ strstr($0, "_threshold") }) != nil { return }
        mallopt(M_MMAP_THRESHOLD, 3 << 20)
        mallopt(M_TRIM_THRESHOLD, 64 << 20)
    }

    /// Returns memory until the process ends. A process that may not have another thread keeps its memory.
    package static func returnRegularly() {
        _ = try? spawnThread(named: "memory") {
            var pause: UInt32 = seconds
            while true {
                sleep(pause)
                let time: Duration = ContinuousClock().measure { malloc_trim(0) }
                // It locks the heaps, and takes long where they have many gaps.
                pause = max(seconds, UInt32(clamping: (time * 100).components.seconds))
            }
        }
    }
}
