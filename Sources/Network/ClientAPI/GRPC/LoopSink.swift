internal import Base
package import MartletMemberCore
package import NIOCore
internal import Synchronization

/// Queues batches of the member's responses for one event loop, and wakes that loop. One wakeup covers all batches that
/// arrive while the loop is busy. A batch that the member produces on the loop's own thread, during a call from the
/// loop, causes no wakeup: the loop empties the queue after that call.
package final class LoopSink: ResponseSink {
    /// The batches of responses that wait for the event loop. The queue needs no limit: a batch holds either responses
    /// to calls, whose number is limited, or the watch events from one round of the member's work.
    private let mailbox = Mailbox<ResponseBatch>(limit: 0)
    private let eventLoop: any EventLoop
    private let receive: @Sendable () -> Void
    /// Whether the event loop is inside ``withoutWakeups(_:)``, and so will collect new responses without being woken.
    /// Only that loop writes the flag.
    private let isAttended = Atomic<Bool>(false)

    /// - Parameters:
    ///   - receive: called on `eventLoop` when responses from another thread are ready to be collected.
    package init(eventLoop: any EventLoop, receive: @escaping @Sendable () -> Void) {
        self.eventLoop = eventLoop
        self.receive = receive
    }

    package func deliver(_ batch: consuming ResponseBatch) {
        if batch.isEmpty { return }
        guard mailbox.post(contentsOf: CollectionOfOne(batch)) else { return }
        if isAttended.load(ordering: .relaxed) && eventLoop.inEventLoop { return }
        eventLoop.execute(receive)
    }

    /// Runs `body`, a closure that calls the member. Responses that the member delivers on this thread meanwhile do not
    /// wake the event loop, so the caller must collect them afterwards. Call this on `eventLoop`.
    package func withoutWakeups<R>(_ body: () -> R) -> R {
        isAttended.store(true, ordering: .relaxed)
        defer { isAttended.store(false, ordering: .relaxed) }
        return body()
    }

    /// Moves all waiting batches into `batches`, which must be empty.
    package func drain(into batches: inout [ResponseBatch]) {
        mailbox.drain(into: &batches)
    }
}
