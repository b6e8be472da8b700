package import Logging
internal import MartletConnections
internal import MartletHTTP2
package import NIOCore
internal import Synchronization

/// Sends spans to an OpenTelemetry collector over gRPC without TLS, many at a time.
///
/// Spans are collected for a second, or until they fill a request. If the collector does not accept them and the queue
/// is full, new spans are dropped, and the log reports how many.
package final class SpanExporter: Sendable {
    /// The attributes that identify this process to the collector. OpenTelemetry calls them the resource.
    package struct Service: Sendable {
        package var name: String
        /// The value of `service.instance.id`. If it is empty, the attribute is left out.
        package var instanceID: String

        package init(name: String, instanceID: String = "") {
            self.name = name
            self.instanceID = instanceID
        }
    }

    private static let path = "/opentelemetry.proto.collector.trace.v1.TraceService/Export"
    private static let interval = TimeAmount.seconds(1)
    private static let timeout = TimeAmount.seconds(10)
    /// How long ``close()`` waits for the collector.
    private static let closingTimeout = TimeAmount.seconds(1)
    /// The maximum number of spans in the queue. Further spans are dropped.
    package static let waitingLimit = 4096
    /// The maximum number of spans in one request.
    private static let batchLimit = 512

    private struct State {
        var waiting: [OTLPSpan.Record] = []
        var dropped = 0
        /// True while an export request to the collector is scheduled or in flight.
        var isSending = false
        var requestsInFlight = 0
        /// The promise that ``SpanExporter/close()`` waits on. It succeeds when all queued spans are sent.
        var closing: EventLoopPromise<Void>?
        var connection: GRPCClientConnection?
    }

    private let host: String
    private let port: Int
    private let service: Service
    private let eventLoop: any EventLoop
    private let logger: Logger
    private let state = Mutex(State())

    /// - Parameters:
    ///   - host: the collector's host.
    ///   - eventLoop: runs the exporter's work. The exporter does not shut it down.
    package init(host: String, port: Int, service: Service, eventLoop: any EventLoop, logger: Logger) {
        self.host = host
        self.port = port
        self.service = service
        self.eventLoop = eventLoop
        self.logger = logger
    }

    func take(_ span: OTLPSpan.Record) {
        let (isFirst, fillsBatch) = state.withLock { state in
            guard state.waiting.count < Self.waitingLimit else {
                state.dropped += 1
                return (false, false)
            }
            state.waiting.append(span)
            defer { state.isSending = true }
            return (!state.isSending, state.waiting.count == Self.batchLimit && state.requestsInFlight == 0)
        }
        if fillsBatch { flush() }
        if isFirst { _ = eventLoop.scheduleTask(in: Self.interval) { self.send() } }
    }

    /// Sends the queued spans at once.
    func flush() { eventLoop.execute { self.send() } }

    /// Sends the queued spans, and returns when the collector has accepted them, or after a second. To be called once,
    /// before the event loop ends.
    package func close() async {
        let closing = eventLoop.makePromise(of: Void.self)
        state.withLock { $0.closing = closing }
        flush()
        let limit = eventLoop.scheduleTask(in: Self.closingTimeout) { self.endClosing() }
        // The promise never fails, so `try?` hides no error.
        try? await closing.futureResult.get()
        limit.cancel()
    }

    private func endClosing() { state.withLock { $0.closing.take() }?.succeed() }

    private func send() {
        let (spans, connection, isIdle) = state.withLock { state in
            let spans = Array(state.waiting.prefix(Self.batchLimit))
            state.waiting.removeFirst(spans.count)
            if !spans.isEmpty { state.requestsInFlight += 1 }
            state.isSending = state.requestsInFlight > 0
            return (spans, state.connection, !state.isSending)
        }
        if isIdle { endClosing() }
        if spans.isEmpty { return }
        let opened = connection.map { eventLoop.makeSucceededFuture($0) } ?? connect()
        let message = SpanEncoding.request(spans, of: service)
        opened.flatMap { $0.call(path: Self.path, message: message, deadline: .now() + Self.timeout) }
            .hop(to: eventLoop)
            .whenComplete { self.sent(spans.count, $0) }
    }

    private func connect() -> EventLoopFuture<GRPCClientConnection> {
        GRPCClientConnection.connect(host: host, port: port, group: eventLoop).map { connection in
            self.state.withLock { $0.connection = connection }
            return connection
        }
    }

    /// Handles the result of an export request, and schedules the next request. After a failure the spans are not sent
    /// again, because the collector may have received them.
    private func sent(_ count: Int, _ result: Result<[UInt8], any Error>) {
        let (sendsAtOnce, hasMore, dropped) = state.withLock { state in
            state.requestsInFlight -= 1
            if case .failure = result {
                _ = state.connection?.close()
                state.connection = nil
                state.dropped += count
            }
            defer { state.dropped = 0 }
            state.isSending = !state.waiting.isEmpty
            let hasBatch = state.waiting.count >= Self.batchLimit && state.connection != nil
            return (state.closing != nil || hasBatch, state.isSending, state.dropped)
        }
        if dropped > 0 {
            var fields: Logger.Metadata = [
                "collector": "\(host):\(port)", "dropped-spans": .stringConvertible(dropped),
            ]
            if case .failure(let error) = result { fields["error"] = "\(NetworkErrorText.text(error))" }
            logger.warning("cannot export all spans", metadata: fields)
        }
        if sendsAtOnce { return send() }
        if hasMore { _ = eventLoop.scheduleTask(in: Self.interval) { self.send() } }
    }
}
