internal import CMartletMalloc
internal import Glibc

/// Returns freed heap memory to the system; glibc does so only for the end of a heap.
package enum FreeMemory {
    /// Long enough that the page faults of buffers which are needed again cost less than 1 %.
    private static let seconds: UInt32 = 3

    /// Does so until the process ends. A process that may not have another thread keeps its memory.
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
