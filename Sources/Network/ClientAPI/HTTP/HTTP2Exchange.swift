internal import Base
internal import MartletAdmission
internal import MartletHTTP2
internal import MartletMemberCore
internal import MartletTLS
internal import MartletUsage
internal import NIOCore
internal import NIOHTTP1

/// Serves one HTTP/2 request that is not gRPC, and writes its response. Used on its event loop only.
final class HTTP2Exchange: HTTPResponseWriter {
    private let connection: ServerConnection
    private let stream: StreamID
    private let isHead: Bool
    private let routes: HTTPRoutes
    private let services: HTTP2Services
    private var exchange = HTTPRoutes.Exchange.none
    private(set) var isWritable = true
    private var isCancelled = false
    var channel: (any Channel)? { isCancelled ? nil : connection.channel }
    /// Whether the response has ended.
    private(set) var isOver = false

    init(
        _ head: HTTPRequestHead, _ stream: StreamID, on connection: ServerConnection, _ routes: HTTPRoutes,
        _ services: HTTP2Services
    ) {
        self.connection = connection
        self.stream = stream
        self.routes = routes
        self.services = services
        isHead = head.method == .HEAD
        exchange = routes.begin(head, isSecure: connection.channel.map(TLSPeer.isSecure) ?? false, self)
    }

    // MARK: The request

    func receive(_ bytes: [UInt8]) {
        if case .call(let call) = exchange { call.receive(ByteBuffer(bytes: bytes)) }
    }

    func endRequest() { routes.end(exchange, self) }

    /// Resumes writing. Called when the connection has sent everything that was written.
    func drained() {
        isWritable = true
        if case .call(let call) = exchange { call.becameWritable() }
    }

    func cancel() {
        isCancelled = true
        if case .call(let call) = exchange { call.cancel() }
        exchange = .none
    }

    func pauseReading() { connection.pauseReading(stream) }
    func resumeReading() { connection.resumeReading(stream) }

    // MARK: The response

    func respond(_ status: HTTPResponseStatus, _ headers: HTTPHeaders, _ body: ByteBuffer) {
        var headers = headers
        headers.add(name: "content-length", value: String(body.readableBytes))
        begin(status, headers)
        if body.readableBytes > 0 { write(body) }
        end()
    }

    func begin(_ status: HTTPResponseStatus, _ headers: HTTPHeaders) {
        connection.begin(stream, status: status, headers: headers)
    }

    func write(_ piece: ByteBuffer) {
        if isHead { return }
        isWritable = false
        connection.send(stream, message: Array(buffer: piece)[...])
    }

    func flush() { connection.flush() }

    func end() {
        leave()
        connection.end(stream)
        connection.flush()
    }

    func abort() {
        leave()
        // The gRPC status is not sent on a plain HTTP stream: `fail` resets the stream instead.
        connection.fail(stream, code: GRPCStatus.internal, message: "")
        connection.flush()
    }

    private func leave() {
        exchange = .none
        isOver = true
        services.ended(stream, on: connection)
    }
}

/// Dispatches the streams of one event loop's HTTP/2 connections: gRPC calls go to the ``CallService``, and other
/// requests go to the same routes as for HTTP/1.1. Used on that loop only.
final class HTTP2Services: GRPCService {
    /// The method number of Martlet's own inspection RPC, which follows the numbers of etcd's methods.
    private static let inspection: Int = Method.allCases.count

    private let grpc: CallService<ServerConnection>
    private let routes: HTTPRoutes
    private var exchanges: [CallKey: HTTP2Exchange] = [:]
    private var inspections: Set<CallKey> = []

    init(grpc: CallService<ServerConnection>, routes: HTTPRoutes) {
        self.grpc = grpc
        self.routes = routes
    }

    var takesHTTP: Bool { true }
    var isReady: Bool { grpc.member.currentState.hasCaughtUp }
    func connectionOpened(_ connection: ServerConnection) { grpc.connectionOpened(connection) }
    func connectionClosed(_ connection: ServerConnection) { grpc.connectionClosed(connection) }
    func drain() { grpc.drain() }
    func refused(_ reason: RefusalCause) { grpc.refused(reason) }

    func resolve(_ path: [UInt8]) -> MethodResolution {
        path.elementsEqual("/\(KeyUsage.method)".utf8) && routes.gateway != nil
            ? .unary(Self.inspection) : grpc.resolve(path)
    }

    func receive(_ calls: inout [UnaryCall], on connection: ServerConnection) {
        if calls.contains(where: { $0.method == Self.inspection }) {
            for call in calls where call.method == Self.inspection {
                let key: CallKey = CallKey(connection: connection.id, stream: call.stream)
                inspections.insert(key)
                routes.inspection.respond(to: call, on: connection) {
                    self.inspections.contains(key)
                } then: {
                    self.inspections.remove(key)
                }
            }
            calls.removeAll { $0.method == Self.inspection }
        }
        grpc.receive(&calls, on: connection)
    }

    func receive(_ events: inout [StreamEvent], on connection: ServerConnection) {
        events.removeAll { takes($0, on: connection) }
        if !events.isEmpty { grpc.receive(&events, on: connection) }
    }

    /// Handles a stream event if it belongs to a plain HTTP request. Returns false if the stream is a gRPC call.
    private func takes(_ event: StreamEvent, on connection: ServerConnection) -> Bool {
        let key = CallKey(connection: connection.id, stream: event.stream)
        if case .opened(let call) = event, let head = call.request {
            let exchange = HTTP2Exchange(head, call.stream, on: connection, routes, self)
            if !exchange.isOver { exchanges[key] = exchange }
            return true
        }
        guard !exchanges.isEmpty, let exchange = exchanges[key] else { return false }
        switch event {
        case .opened: return false
        case .message(_, let bytes): exchange.receive(bytes)
        case .halfClosed: exchange.endRequest()
        }
        return true
    }

    fileprivate func ended(_ stream: StreamID, on connection: ServerConnection) {
        exchanges[CallKey(connection: connection.id, stream: stream)] = nil
    }

    func cancelled(_ stream: StreamID, on connection: ServerConnection) {
        let key = CallKey(connection: connection.id, stream: stream)
        if !inspections.isEmpty, inspections.remove(key) != nil { return }
        guard !exchanges.isEmpty, let exchange = exchanges.removeValue(forKey: key) else {
            return grpc.cancelled(stream, on: connection)
        }
        exchange.cancel()
    }

    func drained(_ stream: StreamID, on connection: ServerConnection) {
        let key = CallKey(connection: connection.id, stream: stream)
        guard !exchanges.isEmpty, let exchange = exchanges[key] else { return grpc.drained(stream, on: connection) }
        exchange.drained()
    }
}
