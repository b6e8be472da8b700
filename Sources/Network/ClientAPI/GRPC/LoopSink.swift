internal import Base
package import MartletMemberCore
package import NIOCore
internal import Synchronization

/// Delivers the member's responses to one event loop. The loop is woken once for all batches that arrive while it is
/// busy, and not at all for those that arrive while it runs an iteration of the member itself, because it drains the
/// mailbox afterwards.
package final class LoopSink: ResponseSink {
    /// Without a limit: a batch holds responses to calls, whose number is limited, or the events of one iteration for
    /// watchers.
    private let mailbox = Mailbox<ResponseBatch>(limit: 0)
    private let eventLoop: any EventLoop
    private let receive: @Sendable () -> Void
    /// Set and cleared on the loop.
    private let isAttended = Atomic<Bool>(false)

    /// - Parameters:
    ///   - receive: called on `eventLoop` when batches have come from another thread.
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

    /// Calls the member, on `eventLoop`. Batches that are delivered on this thread meanwhile wait for the caller to
    /// drain them.
    package func attending<R>(_ body: () -> R) -> R {
        isAttended.store(true, ordering: .relaxed)
        defer { isAttended.store(false, ordering: .relaxed) }
        return body()
    }

    /// Moves all waiting batches into `batches`, which must be empty.
    package func drain(into batches: inout [ResponseBatch]) {
        mailbox.drain(into: &batches)
    }
}
