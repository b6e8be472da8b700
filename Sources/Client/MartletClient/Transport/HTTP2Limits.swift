internal import NIOCore
internal import NIOHTTP2

/// The client's limits for an HTTP/2 connection, and the settings of NIO that follow from them.
enum HTTP2Limits {
    /// The flow-control window of the connection, and that of each stream.
    static let window: Int = 8 << 20
    /// The window of a connection or a stream until a frame changes it (RFC 9113 section 6.9.2).
    static let initialWindow: Int = 65_535
    /// The number of streams that NIO opens at once if the server announces no limit.
    static let defaultStreams: Int = 100
    /// The size of a response's headers or trailers, which contain the message of an error.
    static let maxHeaderBytes: Int = 64 << 10
    /// The number of resets that the server may not have read yet. Frames can still arrive on those streams, and NIO
    /// ends the connection at such a frame unless it remembers the reset.
    static let maxUnconfirmedResets: Int = 4_000

    /// Creates NIO's handler, without the limits that protect a server but that a healthy gRPC server exceeds.
    static func makeHandler(delegate: any NIOHTTP2FrameDelegate) -> NIOHTTP2Handler {
        var connection = NIOHTTP2Handler.ConnectionConfiguration()
        var stream = NIOHTTP2Handler.StreamConfiguration()
        connection.initialSettings = [
            HTTP2Setting(parameter: .enablePush, value: 0),
            HTTP2Setting(parameter: .initialWindowSize, value: window),
            HTTP2Setting(parameter: .maxHeaderListSize, value: maxHeaderBytes),
        ]
        // `Metadata` checks the fields that the client sends, and `ResponseParser` the few that it reads.
        connection.headerBlockValidation = .disabled
        connection.contentLengthValidation = .disabled
        connection.maximumRecentlyResetStreams = 2 * maxUnconfirmedResets
        // NIO counts all empty frames between two HEADERS frames, and a watch may run for months without one.
        connection.maximumSequentialEmptyDataFrames = .max
        // A Go server sends a ping for each request, to measure the link. It resets each stream that it answers before
        // it has read the end of the request. A rate that is measured over no time never reaches its limit.
        connection.controlFrameRateLimit.windowLength = .zero
        stream.streamResetFrameRateLimit.windowLength = .zero
        return NIOHTTP2Handler(
            mode: .client, frameDelegate: delegate, connectionConfiguration: connection, streamConfiguration: stream)
    }
}
