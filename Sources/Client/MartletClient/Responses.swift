internal import AsyncAlgorithms
internal import ServiceLifecycle

/// An asynchronous sequence of values that the client fetches on demand, such as the keys of a list or the events of a
/// watch. Each iteration makes its own calls, and cancels them when it ends.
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

    /// Whether the end of the sequence means that the reader has all values, as for a list or a snapshot.
    private var isFinite: Bool = false

    init(isFinite: Bool = false, pulling begin: @escaping @Sendable () -> Next) {
        self.begin = begin
        self.isFinite = isFinite
    }

    /// Creates a sequence that yields `elements` and then ends or throws `error`, for use in a program's tests.
    public init(_ elements: [Element], throwing error: (any Error)? = nil) {
        begin = {
            var rest = elements[...]
            return {
                if rest.isEmpty, let error { throw error }
                return rest.popFirst()
            }
        }
    }

    /// Creates a sequence that yields the values of a stream, for use in a program's tests. Iterate it only once.
    public init(_ stream: AsyncThrowingStream<Element, any Error>) {
        begin = {
            var iterator = stream.makeAsyncIterator()
            return { try await iterator.next() }
        }
    }

    /// Creates a sequence whose values are pushed by a producer.
    /// - Parameter produce: runs in a task of its own. `yield` returns when the reader has taken the value.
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
                // A cancelled reader gets an error, so that it does not mistake a partial result for a complete one.
                try Task.checkCancellation()
                return nil
            }
        }
    }

    /// Returns a sequence of the same values that ends when the `ServiceGroup` of the reading task shuts down. A list
    /// or a snapshot throws `CancellationError` instead, so that a partial result is not mistaken for a complete one.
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

/// Owns the task that produces an iteration's values, and cancels the task when the last copy of the iterator is freed.
private final class Producer {
    let task: Task<Void, Never>

    init(task: Task<Void, Never>) { self.task = task }

    deinit { task.cancel() }
}
