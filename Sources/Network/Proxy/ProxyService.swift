internal import Base
internal import FoundationEssentials
internal import MartletAdmission
internal import MartletConnections
internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore
internal import NIOHTTP1
internal import SwiftProtobuf

/// A client's call that the proxy is serving. `ProxyService` passes the events of the client's stream to it.
protocol ProxiedCall: AnyObject {
    func receive(_ message: [UInt8])
    func halfClosed()
    /// Called when all queued responses have been written to the client.
    func drained()
    /// Called when the call is over, to release the calls and watches that it has at the member.
    func close()
}

/// The client's side of a proxied call, used to send responses and to end the call.
struct Downstream {
    let connection: ServerConnection
    let stream: StreamID
    let caller: Caller
    unowned let service: ProxyService

    func send(_ message: [UInt8]) {
        connection.send(stream, message: message[...])
        connection.flush()
    }

    func end(_ status: GRPCStatus) {
        if status.code == GRPCStatus.ok {
            connection.end(stream)
        } else {
            connection.fail(stream, code: status.code, message: status.message)
        }
        connection.flush()
        service.cancelled(stream, on: connection)
    }
}

/// Serves the clients of one event loop: merges their watches and keep-alives, and passes all other calls on.
final class ProxyService: GRPCService {
    private struct CallKey: Hashable {
        let connection: UInt32
        let stream: StreamID
    }

    /// Every method of etcd's gRPC services. A call identifies its method by the index in this array.
    private static let methods: [(path: String, definition: Google_Protobuf_MethodDescriptorProto)] =
        ServiceDefinitions.files.filter { !$0.package.hasPrefix("grpc.reflection") }.flatMap { file in
            file.service.flatMap { service in service.method.map { ("/\(file.package).\(service.name)/\($0.name)", $0) }
            }
        }

    let upstream: Upstream
    let namespace: Namespace
    let counters: ProxyCounters
    private let settings: GRPCProxy.Settings
    private let feeds: WatchFeeds
    private let renewals: Renewals
    private let memory: MemoryShare
    private var calls: [CallKey: any ProxiedCall] = [:]
    /// The bytes held by each connection's long-lived calls: locks, campaigns and streamed responses. Such a call may
    /// end only when its client makes another call, such as `Unlock`. So these bytes do not count against the
    /// connection's limit on work in progress, which could block that other call.
    private var lastingBytes: [UInt32: Int] = [:]

    init(_ settings: GRPCProxy.Settings, _ upstream: Upstream, _ counters: ProxyCounters, memory: MemoryBudget) {
        self.settings = settings
        self.upstream = upstream
        self.counters = counters
        self.memory = MemoryShare(of: memory, on: upstream.loop)
        namespace = Namespace(prefix: Data(settings.namespace.utf8))
        feeds = WatchFeeds(upstream, namespace, counters, fragmentBytes: settings.maxRequestBytes)
        renewals = Renewals(upstream, counters)
    }

    func resolve(_ path: [UInt8]) -> MethodResolution {
        guard let number = Self.methods.firstIndex(where: { $0.path.utf8.elementsEqual(path) }) else {
            return .unknownMethod
        }
        return Self.methods[number].definition.clientStreaming ? .streaming(number) : .unary(number)
    }

    /// Rewords the error for a response that exceeds the proxy's size limit. gRPC's own text is the same as for an
    /// oversized request, so clients would wrongly conclude that the member had refused the request.
    func clientStatus(for status: GRPCStatus) -> GRPCStatus {
        let limit: Int = settings.client.maxMessageBytes
        guard status.message.hasSuffix(" vs. \(limit))"), status.answer == .anyRequestTooLarge else { return status }
        return GRPCStatus(
            code: status.code,
            message: "grpc-proxy: the response is larger than max (\(limit)); a change may have been applied")
    }

    var takesHTTP: Bool { true }

    func connectionOpened(_ connection: ServerConnection) { lastingBytes[connection.id] = 0 }
    func connectionClosed(_ connection: ServerConnection) { lastingBytes[connection.id] = nil }

    func receive(_ received: inout [UnaryCall], on connection: ServerConnection) {
        for call in received {
            let downstream: Downstream = Downstream(
                connection: connection, stream: call.stream, caller: Caller(call.metadata), service: self)
            let (path, definition): (String, Google_Protobuf_MethodDescriptorProto) = Self.methods[call.method]
            if path == "/etcdserverpb.Cluster/MemberList", !settings.advertised.isEmpty {
                settings.members(upstream, as: downstream.caller) {
                    connection.respond(call.stream, message: $0.bytes[...])
                    connection.flush()
                }
                continue
            }
            guard let request = try? namespace.request(call.message, of: path.dropFirst()) else {
                downstream.end(.undecodable)
                continue
            }
            let isLasting: Bool = definition.serverStreaming || ["Lock", "Campaign"].contains(definition.name)
            let bytes: Int = request.count + ClientLimits.callBytes
            guard !isLasting || lastingBytes[connection.id, default: 0] + bytes <= memory.level.uncreditedShare else {
                downstream.end(
                    GRPCStatus(code: GRPCStatus.resourceExhausted, message: EtcdError.tooManyRequests.message))
                continue
            }
            if isLasting {
                memory.add(MemoryUsage(uncredited: bytes))
                lastingBytes[connection.id]? += bytes
            } else {
                connection.beginWork(requestBytes: request.count)
            }
            calls[CallKey(connection: connection.id, stream: call.stream)] = Relay(
                call, request, path, isStreamed: definition.serverStreaming, downstream
            ) { [unowned self] in
                if isLasting {
                    memory.add(MemoryUsage(uncredited: -bytes))
                    lastingBytes[connection.id]? -= bytes
                } else {
                    connection.endWork(requestBytes: request.count)
                }
            }
        }
    }

    func receive(_ events: inout [StreamEvent], on connection: ServerConnection) {
        for event in events {
            let key: CallKey = CallKey(connection: connection.id, stream: event.stream)
            switch event {
            case .opened(let call):
                if let request = call.request {
                    servePage(request, on: call.stream, of: connection)
                    continue
                }
                let downstream: Downstream = Downstream(
                    connection: connection, stream: call.stream, caller: Caller(call.metadata), service: self)
                calls[key] =
                    Self.methods[call.method].definition.name == "Watch"
                    ? WatchStream(downstream, feeds) : KeepAliveStream(downstream, renewals)
            case .message(_, let message): calls[key]?.receive(message)
            case .halfClosed: calls[key]?.halfClosed()
            }
        }
    }

    private func servePage(_ request: HTTPRequestHead, on stream: StreamID, of connection: ServerConnection) {
        ProxyPages.answer(request.uri, upstream, counters) { status, type, text in
            connection.begin(stream, status: status, headers: ["content-type": type])
            if request.method != .HEAD { connection.send(stream, message: Array(text.utf8)[...]) }
            connection.end(stream)
            connection.flush()
        }
    }

    func cancelled(_ stream: StreamID, on connection: ServerConnection) {
        calls.removeValue(forKey: CallKey(connection: connection.id, stream: stream))?.close()
    }

    func drained(_ stream: StreamID, on connection: ServerConnection) {
        calls[CallKey(connection: connection.id, stream: stream)]?.drained()
    }
}

/// Forwards a call with a single request to the member, and its responses to the client. The call is never retried.
private final class Relay: ProxiedCall {
    /// If a client cancels its call after waiting at least this long, the proxy suspects that the member accepts no
    /// writes.
    private static let longWait: TimeAmount = .milliseconds(500)

    private let downstream: Downstream
    /// Releases the memory that this call is charged for.
    private let release: () -> Void
    private let path: String
    private let request: [UInt8]
    private let start: NIODeadline = .now()
    private var upstream: UpstreamCall?

    init(
        _ call: UnaryCall, _ request: [UInt8], _ path: String, isStreamed: Bool, _ downstream: Downstream,
        release: @escaping () -> Void
    ) {
        self.downstream = downstream
        self.release = release
        self.path = path
        self.request = request
        let bound: [(name: String, value: String)] =
            call.metadata?.maxStaleness.map { [("martlet-max-staleness-ms", String(decoding: $0, as: UTF8.self))] }
            ?? []
        let ordered: OrderedCall = OrderedCall(request, to: path)
        upstream = downstream.service.upstream.open(
            ordered.path, ordered.request, headers: downstream.caller.headers + bound, deadline: call.deadline
        ) {
            [self] event in
            switch event {
            case .message(let received):
                let message: [UInt8] = ordered.response(received)
                guard let response = try? downstream.service.namespace.response(message, of: path.dropFirst()) else {
                    return downstream.end(.undecodable)
                }
                // Pause until the client has taken this response. Meanwhile the member can send at most its
                // flow-control window.
                if isStreamed { upstream?.setPaused(true) }
                downstream.send(response)
            case .ended(let status):
                if status.isTransient { doubt() }
                downstream.end(downstream.service.clientStatus(for: status))
            }
        }
    }

    private func doubt() {
        downstream.service.upstream.choice.doubt(TrialWrite(like: request, to: path, as: downstream.caller))
    }

    func receive(_ message: [UInt8]) {}
    func halfClosed() {}
    func drained() { upstream?.setPaused(false) }

    func close() {
        if upstream?.isOpen == true, .now() - start >= Self.longWait { doubt() }
        upstream.take()?.cancel()
        release()
    }
}
