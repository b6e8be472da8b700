internal import NIOCore

/// Pauses a channel's reads, for a handler that applies backpressure. Used on the channel's event loop only.
struct PausableReads {
    private var isPaused = false
    private var isWanted = false

    /// Forwards the channel's request to read, or defers it while reading is paused.
    mutating func read(_ context: ChannelHandlerContext) {
        if isPaused { isWanted = true } else { context.read() }
    }

    mutating func pause() { isPaused = true }

    /// Resumes reading, and issues a deferred read. `context` is nil if the channel is closed.
    mutating func resume(_ context: ChannelHandlerContext?) {
        isPaused = false
        guard isWanted else { return }
        isWanted = false
        context?.read()
    }
}
