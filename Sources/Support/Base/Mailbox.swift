public import Synchronization

/// A queue with many senders and one receiver.
///
/// Elements from outside are *offered*: beyond the limit they are refused, and the sender reports the error. Internal
/// elements, such as the completion of a write, are *posted*: they are always accepted, so load from outside cannot
/// cause their loss. Their number is bounded by the work that the receiver has started before.
///
/// A sender adds a whole batch under one lock. The receiver swaps the buffers, so a steady state allocates nothing. The
/// sender that finds the mailbox empty wakes the receiver, outside of the lock.
///
/// The methods are inlinable, because senders and receivers are in other modules and would otherwise run unspecialised
/// code.
public final class Mailbox<Element: Sendable>: Sendable {
    @usableFromInline struct State: Sendable {
        @usableFromInline var elements: [Element] = []
        @usableFromInline var closed = false

        @inlinable init() {}
    }

    /// The most elements that may wait. `offer` refuses to exceed it, but `post` may.
    public let limit: Int
    @usableFromInline let state = Mutex(State())

    /// - Parameter limit: the most waiting elements that `offer` allows; 0 if only `post` is used.
    @inlinable public init(limit: Int) {
        precondition(limit >= 0)
        self.limit = limit
    }

    /// The result of trying to add elements with `offer`.
    @frozen public enum Placed: Sendable {
        /// The elements do not all fit, or the mailbox is closed; none were added.
        case refused
        /// The mailbox was empty: the sender has to wake the receiver.
        case first
        /// The mailbox was not empty, so an earlier sender is responsible for waking the receiver.
        case behindOthers
    }

    /// Adds all elements, in order, or none.
    @inlinable public func offer(contentsOf batch: some Collection<Element>) -> Placed {
        assert(limit > 0, "a mailbox without a limit refuses every offer")
        return state.withLock { state in
            guard !state.closed, state.elements.count + batch.count <= limit else { return .refused }
            let wasEmpty = state.elements.isEmpty
            state.elements.append(contentsOf: batch)
            return wasEmpty ? .first : .behindOthers
        }
    }

    /// Adds all elements, in order, regardless of the limit. Only a closed mailbox drops them, because its receiver has
    /// stopped.
    /// - Returns: whether the mailbox was empty, so that the sender has to wake the receiver.
    @inlinable public func post(contentsOf batch: some Collection<Element>) -> Bool {
        state.withLock { state in
            guard !state.closed else { return false }
            let wasEmpty = state.elements.isEmpty
            state.elements.append(contentsOf: batch)
            return wasEmpty && !batch.isEmpty
        }
    }

    /// Moves all waiting elements into `batch`, which must be empty; later senders reuse its memory.
    @inlinable public func drain(into batch: inout [Element]) {
        precondition(batch.isEmpty)
        state.withLock { swap(&$0.elements, &batch) }
    }

    @inlinable public var isEmpty: Bool { state.withLock { $0.elements.isEmpty } }

    /// Refuses further elements; waiting ones can still be drained.
    public func close() { state.withLock { $0.closed = true } }
}
