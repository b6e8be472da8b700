internal import Base
package import MartletMemberCore
package import NIOCore
internal import Synchronization

/// Delivers the member's responses to one event loop. The loop is woken once for all batches that arrive while it is
/// busy, and not at all for those that arrive while it runs an iteration of the member itself, because it drains the
/// mailbox afterwards.
package final class LoopSink: ResponseSink {
    /// The batches that wait for the event loop. The mailbox needs no limit: a batch holds either responses to calls,
    /// whose number is limited, or one iteration's watch events.
    private let mailbox = Mailbox<ResponseBatch>(limit: 0)
    private let eventLoop: any EventLoop
    private let receive: @Sendable () -> Void
    /// Whether the event loop is inside ``withoutWakeups(_:)``. Only that loop writes the flag.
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

    /// Runs `body`, which calls the member, and must be called on `eventLoop`. Batches that are delivered on this
    /// thread meanwhile do not wake the loop, so the caller must drain them afterwards.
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
