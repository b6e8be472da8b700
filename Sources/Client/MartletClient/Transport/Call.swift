internal import MartletGRPC
internal import NIOCore
internal import NIOHTTP2
internal import Synchronization

/// The destination of a call's responses. Its methods must not block, because the event loop calls them.
protocol ResponseReceiver: Sendable {
    /// Whether the server may send more. Once this is true again, call `Call.notify()`.
    var hasRoom: Bool { get }
    /// Takes the next message.
    /// - Returns: whether the request side of the stream is to be closed now.
    func receive(_ message: [UInt8]) throws(CallError) -> Bool
    /// Takes the outcome of the call, which is nil for the status OK. Only the first outcome counts.
    func end(_ failure: CallError?)
}

/// One gRPC call, which becomes one HTTP/2 stream. Create it, pass it to `Dial.submit`, and take the responses from its
/// receiver. Any thread may call `send`, `endRequests` and `cancel`, also before the call has a connection.
///
/// SAFETY: the mutex guards what the caller changes. Only the event loop of the call's link uses `stream`.
final class Call: @unchecked Sendable {
    struct Head {
        /// A name such as `KV/Put`. The package is `etcdserverpb` unless the name includes another.
        let method: String
        let metadata: Metadata
        let deadline: ContinuousClock.Instant?
        /// Whether the call goes ahead of others that wait for a stream.
        let isUrgent: Bool
        let maxResponseBytes: Int
    }

    /// What the caller has done that the connection has yet to act on.
    struct News {
        /// The request messages that have not been sent, with their prefixes.
        var bytes: ByteBuffer?
        var endsRequests: Bool = false
        var isCancelled: Bool = false
    }

    /// The connection's record of the call.
    struct Stream {
        enum Phase: Equatable {
            case new
            case waiting
            case open(HTTP2StreamID)
            case ended
        }

        var phase: Phase = .new
        var response: ResponseParser = ResponseParser()
        /// Whether the frame that ends the requests has been given to NIO, which may hold it back for flow control.
        var hasQueuedEnd: Bool = false
        var hasSentEnd: Bool = false
        /// The server's window updates for the stream, less the bytes that have been given to NIO.
        var sendBalance: Int = 0
        /// Whether headers have arrived. The server has then taken the call, whatever it says later.
        var isAnswered: Bool = false
        /// The bytes that have arrived since the last WINDOW_UPDATE.
        var uncredited: Int = 0
        /// The number of resets that the connection had sent when the stream was opened.
        var earlierResets: Int = 0
    }

    private struct State {
        var news: News = News()
        /// The call's connection; nil before the dial has finished, and after the call has ended.
        var link: Link?
    }

    let head: Head
    let receiver: any ResponseReceiver
    /// Asks, just before the first frame is sent, whether the caller still wants the call. It is called at most once.
    let beginSending: @Sendable () -> Bool
    var stream: Stream = Stream()
    private let state: Mutex<State> = Mutex(State())

    init(_ head: Head, receiver: any ResponseReceiver, beginSending: @escaping @Sendable () -> Bool) {
        self.head = head
        self.receiver = receiver
        self.beginSending = beginSending
    }

    // MARK: The caller's side

    /// Queues a request message. It does not wait for the server, so the caller must limit what it sends.
    func send(_ message: [UInt8], isLast: Bool = false) {
        var writer: MessageWriter = MessageWriter(message: message[...])
        change { news in
            var bytes: ByteBuffer = news.bytes.take() ?? ByteBufferAllocator().buffer(capacity: writer.remaining)
            writer.write(writer.remaining, to: &bytes)
            news.bytes = bytes
            news.endsRequests = isLast
        }
    }

    /// Closes the request side. The call fails if flow control is in the way, so prefer `isLast` where it is known.
    func endRequests() { change { $0.endsRequests = true } }

    /// Resets the stream, unless the call has ended. The receiver gets no outcome.
    func cancel() { change { $0 = News(isCancelled: true) } }

    /// Has the connection look at the call again.
    func notify() { change { _ in } }

    private func change(_ body: (inout News) -> Void) {
        let link: Link? = state.withLock { state in
            guard !state.news.isCancelled else { return nil }
            body(&state.news)
            return state.link
        }
        link?.notify(self)
    }

    // MARK: The connection's side

    func start(on link: Link) {
        state.withLock { $0.link = link }
        link.notify(self)
    }

    var isCancelled: Bool { state.withLock { $0.news.isCancelled } }

    func takeNews() -> News {
        state.withLock { state in
            defer { state.news.bytes = nil }
            return state.news
        }
    }

    /// Passes the call's outcome to its receiver, and drops the requests that have not been sent.
    func end(_ failure: CallError?) {
        let wasCancelled: Bool = state.withLock { state in
            defer { state = State(news: News(isCancelled: true)) }
            return state.news.isCancelled
        }
        if !wasCancelled { receiver.end(failure) }
    }
}
