import MartletHTTP2
import NIOCore
import NIOPosix
import Synchronization

/// An OpenTelemetry collector that keeps the requests as they came.
final class SpanCollector: Sendable {
    private let server: GRPCServer
    private let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    let port: Int

    private final class Service: GRPCService {
        let take: @Sendable ([UInt8]) -> Void
        init(_ take: @escaping @Sendable ([UInt8]) -> Void) { self.take = take }

        func resolve(_ path: [UInt8]) -> MethodResolution {
            path.elementsEqual("/opentelemetry.proto.collector.trace.v1.TraceService/Export".utf8)
                ? .unary(0) : .unknownMethod
        }

        func receive(_ calls: inout [UnaryCall], on connection: ServerConnection) {
            for call in calls {
                take(call.message)
                connection.respond(call.stream, message: [])
            }
        }

        func connectionOpened(_ connection: ServerConnection) {}
        func connectionClosed(_ connection: ServerConnection) {}
        func cancelled(_ stream: StreamID, on connection: ServerConnection) {}
    }

    private final class Sink: Sendable {
        let requests = Mutex<[[UInt8]]>([])
    }
    private let sink: Sink

    init() async throws {
        let sink = Sink()
        self.sink = sink
        server = GRPCServer(group: group) { _ in Service { request in sink.requests.withLock { $0.append(request) } } }
        port = try await server.bind(host: "127.0.0.1", port: 0).get().localAddress?.port ?? 0
    }

    /// The requests so far, one behind the other.
    var received: [UInt8] { sink.requests.withLock { $0.flatMap(\.self) } }

    func stop() async throws {
        await server.shutdown(drain: .zero)
        try await group.shutdownGracefully()
    }
}
