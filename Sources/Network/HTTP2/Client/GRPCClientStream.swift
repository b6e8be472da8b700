internal import NIOCore

/// The client's side of a streaming call. Usable from any thread; operations of one thread keep their order.
public final class GRPCClientStream: Sendable {
    public enum Event: Sendable {
        /// A message without gRPC's 5-byte prefix, decompressed.
        case message([UInt8])
        /// The call was ended by either side. This is the last event.
        case ended(GRPCStatus)
    }

    private let connection: NIOLoopBound<ClientConnection>
    /// The call's stream ID. It is nil before the call has started, and stays nil if the call could not start.
    private let stream: NIOLoopBoundBox<StreamID?>

    init(
        _ connection: NIOLoopBound<ClientConnection>, _ request: ClientRequestParts,
        _ handler: @escaping @Sendable (Event) -> Void
    ) {
        self.connection = connection
        stream = .makeEmptyBox(eventLoop: connection.eventLoop)
        onLoop { connection, stream in stream.value = connection.start(request, .streaming(handler)) }
    }

    /// Sends a message. Ignored when the call has ended.
    public func send(_ message: [UInt8]) {
        onLoop { connection, stream in if let stream = stream.value { connection.send(message, on: stream) } }
    }

    /// Ends the client's side: the server gets no more messages, but may continue to respond.
    public func halfClose() {
        onLoop { connection, stream in if let stream = stream.value { connection.send(nil, on: stream) } }
    }

    /// Pauses or resumes the call. While it is paused, the server can send only what is left of the stream's
    /// flow-control window.
    package func setPaused(_ isPaused: Bool) {
        onLoop { connection, stream in if let stream = stream.value { connection.setPaused(isPaused, stream) } }
    }

    /// Ends the call with CANCELLED on both sides.
    public func cancel() {
        onLoop { connection, stream in if let stream = stream.value { connection.cancel(stream) } }
    }

    private func onLoop(_ body: @escaping @Sendable (ClientConnection, NIOLoopBoundBox<StreamID?>) -> Void) {
        if connection.eventLoop.inEventLoop { return body(connection.value, stream) }
        connection.eventLoop.execute { [connection, stream] in body(connection.value, stream) }
    }
}
