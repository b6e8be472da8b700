internal import GRPCCore
internal import SwiftProtobuf
internal import Synchronization

/// One try of a call at one member. It knows whether the request can have left this process.
final class Attempt: Sendable {
    enum Stage: UInt8, AtomicRepresentable {
        case connecting
        /// Given up before it had a stream; it sends nothing any more.
        case abandoned
        case sent
        /// The caller has had a response.
        case delivered
    }

    /// How long a connection may take before the next endpoint is tried. It goes on being made.
    private static let patience: Duration = .milliseconds(300)

    private let endpoint: Endpoint
    private let metadata: Metadata
    private let deadline: ContinuousClock.Instant
    private let configuration: EtcdClient.Configuration
    private let state: Atomic<Stage> = Atomic(.connecting)

    init(
        at endpoint: Endpoint, _ metadata: Metadata, until deadline: ContinuousClock.Instant,
        _ configuration: EtcdClient.Configuration
    ) {
        self.endpoint = endpoint
        self.metadata = metadata
        self.deadline = deadline
        self.configuration = configuration
    }

    /// Final: an attempt that was still connecting is abandoned.
    func end() -> Stage {
        state.compareExchange(expected: .connecting, desired: .abandoned, ordering: .sequentiallyConsistent).original
    }

    func hasDelivered() { state.store(.delivered, ordering: .sequentiallyConsistent) }

    func unary<Response: Message>(_ method: String, _ request: some Message) async throws -> Response {
        let bytes: [UInt8] = try encode(request)
        let response: [UInt8] = try await exchange(method, isTimed: true, send: { try await $0.write(bytes) }) {
            var last: [UInt8]?
            for try await message in $0 { last = message }
            guard let last else { throw RPCError(code: .internalError, message: "a response without a message") }
            return last
        }
        return try Self.decode(response)
    }

    /// The requests end when `send` returns.
    func stream<Response: Message>(
        _ method: String, isTimed: Bool,
        send: @escaping @Sendable (_ write: (any Message) async throws -> Void) async throws -> Void,
        receive: @escaping @Sendable (Response) async throws -> Void
    ) async throws {
        try await exchange(
            method, isTimed: isTimed, send: { writer in try await send { try await writer.write(self.encode($0)) } }
        ) {
            for try await message in $0 { try await receive(Self.decode(message)) }
        }
    }

    private func encode(_ request: some Message) throws -> [UInt8] {
        let bytes: [UInt8] = try request.serializedBytes()
        guard bytes.count <= configuration.maxRequestBytes else {
            throw ClientError(
                .refused, "trying to send message larger than max (\(bytes.count) vs. \(configuration.maxRequestBytes))"
            )
        }
        return bytes
    }

    private static func decode<Response: Message>(_ bytes: [UInt8]) throws -> Response {
        do { return try Response(serializedBytes: bytes) } catch {
            throw RPCError(code: .internalError, message: "a response cannot be decoded", cause: error)
        }
    }

    private func exchange<Result: Sendable>(
        _ method: String, isTimed: Bool, send: @escaping @Sendable (RPCWriter<[UInt8]>) async throws -> Void,
        receive: @escaping @Sendable (RPCAsyncSequence<[UInt8], any Error>) async throws -> Result
    ) async throws -> Result {
        var options: CallOptions = .defaults
        if isTimed { options.timeout = max(deadline - .now, .milliseconds(1)) }
        // The transport applies the limit for requests to the responses.
        options.maxRequestMessageBytes = configuration.maxResponseBytes
        options.maxResponseMessageBytes = configuration.maxResponseBytes
        let names: [Substring] = method.split(separator: "/")
        let descriptor: MethodDescriptor = MethodDescriptor(
            fullyQualifiedService: "etcdserverpb.\(names[0])", method: String(names[1]))
        let request: StreamingClientRequest<[UInt8]> = StreamingClientRequest(metadata: metadata) { [self] writer in
            guard
                state.compareExchange(expected: .connecting, desired: .sent, ordering: .sequentiallyConsistent)
                    .exchanged
            else { throw CancellationError() }
            try await send(writer)
        }
        let call: @Sendable () async throws -> Result = { [endpoint, options] in
            try await endpoint.grpc.bidirectionalStreaming(
                request: request, descriptor: descriptor, serializer: Verbatim(), deserializer: Verbatim(),
                options: options
            ) { try await receive($0.messages) }
        }
        // A sound endpoint has a connection, and its calls need no second task.
        return try await endpoint.health == .sound && isTimed ? call() : whileConnecting(call)
    }

    private func whileConnecting<Result: Sendable>(_ call: @escaping @Sendable () async throws -> Result) async throws
        -> Result
    {
        try await withThrowingTaskGroup(of: Result?.self) { group in
            group.addTask { try await call() }
            group.addTask { [self] in
                guard (try? await Task.sleep(for: Self.patience)) != nil, end() == .connecting else { return nil }
                throw RPCError(code: .unavailable, message: "no connection yet")
            }
            defer { group.cancelAll() }
            for try await case let result? in group { return result }
            throw CancellationError()
        }
    }
}

/// Messages are encoded before a call begins, so that one that is too large is known not to have been sent.
private struct Verbatim: MessageSerializer, MessageDeserializer {
    func serialize<Bytes: GRPCContiguousBytes>(_ message: [UInt8]) -> Bytes { Bytes(message) }

    func deserialize<Bytes: GRPCContiguousBytes>(_ bytes: Bytes) -> [UInt8] {
        // SAFETY: the bytes are copied inside the closure.
        bytes.withUnsafeBytes { Array($0) }
    }
}
