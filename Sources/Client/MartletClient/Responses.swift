internal import AsyncAlgorithms
internal import ServiceLifecycle

/// Values that a client fetches as they are asked for. Each iteration makes its own calls, and ends them when it ends.
///
/// After an error, `CancellationError` included, an iteration has no further values.
public struct Responses<Element: Sendable>: AsyncSequence, Sendable {
    typealias Next = () async throws -> Element?

    public struct AsyncIterator: AsyncIteratorProtocol {
        fileprivate var step: Next?

        public mutating func next() async throws -> Element? {
            guard let current = step.take() else { return nil }
            try Task.checkCancellation()
            let element: Element? = try await current()
            if element != nil { step = current }
            return element
        }
    }

    private let begin: @Sendable () -> Next

    /// Whether its end tells the reader that it has everything.
    private var isFinite: Bool = false

    init(isFinite: Bool = false, pulling begin: @escaping @Sendable () -> Next) {
        self.begin = begin
        self.isFinite = isFinite
    }

    /// These values, and then the end or an error. For tests of a program.
    public init(_ elements: [Element], throwing error: (any Error)? = nil) {
        begin = {
            var rest = elements[...]
            return {
                if rest.isEmpty, let error { throw error }
                return rest.popFirst()
            }
        }
    }

    /// The values of a stream, which one iteration may read. For tests of a program.
    public init(_ stream: AsyncThrowingStream<Element, any Error>) {
        begin = {
            var iterator = stream.makeAsyncIterator()
            return { try await iterator.next() }
        }
    }

    /// - Parameter produce: runs in a task of its own; `yield` returns when the value has been taken.
    init(
        isFinite: Bool = false,
        producing produce:
            @escaping @Sendable (_ yield: @escaping @Sendable (Element) async throws -> Void) async throws -> Void
    ) {
        self.isFinite = isFinite
        begin = {
            let channel: AsyncThrowingChannel<Element, any Error> = AsyncThrowingChannel()
            let producer: Producer = Producer(
                task: Task {
                    do {
                        try await produce {
                            await channel.send($0)
                            try Task.checkCancellation()
                        }
                        channel.finish()
                    } catch {
                        channel.fail(error)
                    }
                })
            var iterator: AsyncThrowingChannel<Element, any Error>.Iterator = channel.makeAsyncIterator()
            return {
                defer { withExtendedLifetime(producer) {} }
                if let element = try await iterator.next() { return element }
                // A cancelled reader must not take the part for the whole.
                try Task.checkCancellation()
                return nil
            }
        }
    }

    /// The same values, which end when the `ServiceGroup` of the task that reads them shuts down. A list and a snapshot
    /// throw `CancellationError` then, so that nobody takes their beginning for the whole.
    public func untilGracefulShutdown() -> Responses<Element> {
        Responses(
            isFinite: isFinite,
            pulling: {
                var values = cancelOnGracefulShutdown().makeAsyncIterator()
                return {
                    if let value = try await values.next() { return value }
                    if isFinite, Task.isShuttingDownGracefully { throw CancellationError() }
                    try Task.checkCancellation()
                    return nil
                }
            })
    }

    public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(step: begin()) }
}

@available(*, unavailable) extension Responses.AsyncIterator: Sendable {}

/// Ends with the last iterator.
private final class Producer {
    let task: Task<Void, Never>

    init(task: Task<Void, Never>) { self.task = task }

    deinit { task.cancel() }
}
