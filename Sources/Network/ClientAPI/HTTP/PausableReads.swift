internal import NIOCore

/// Pauses a channel's reads, for a handler that applies back-pressure. Used on the channel's event loop only.
struct PausableReads {
    private var isPaused = false
    private var isWanted = false

    /// The channel is about to read.
    mutating func read(_ context: ChannelHandlerContext) {
        if isPaused { isWanted = true } else { context.read() }
    }

    mutating func pause() { isPaused = true }

    /// - Parameter context: nil when the channel is closed.
    mutating func resume(_ context: ChannelHandlerContext?) {
        isPaused = false
        guard isWanted else { return }
        isWanted = false
        context?.read()
    }
}
