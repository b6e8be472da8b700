internal import Base
internal import Synchronization

/// A thread that processes posted elements in batches. Its queue has no limit, so callers must bound what they post.
///
/// The thread calls its `body` closure with all elements that have arrived since the last call. `body` may return a
/// deadline, at which it is called again even with an empty batch.
package final class WorkerThread<Element: Sendable>: Sendable {
    private let mailbox: Mailbox<Element>
    private let parker: any Parking
    private let stopping: StopFlag
    private let thread: any RunningThread

    /// - Parameters:
    ///   - name: the thread's name; the kernel keeps 15 bytes.
    ///   - body: runs on the thread, which owns its captures. Elements that it leaves in the batch are dropped. Returns
    ///     when to call it again even if nothing arrives; nil for never.
    package init(
        named name: String, threads: any Threads, clock: any Clock,
        body: sending @escaping (_ batch: inout [Element]) -> Instant?
    ) throws(DiskError) {
        let parker = threads.makeParker()
        let mailbox = Mailbox<Element>(limit: 0)
        let stopping = StopFlag()
        self.parker = parker
        self.mailbox = mailbox
        self.stopping = stopping
        thread = try threads.spawn(named: name) {
            WorkerThread.run(mailbox, parker, stopping, clock, body)
        }
    }

    private static func run(
        _ mailbox: Mailbox<Element>, _ parker: any Parking, _ stopping: StopFlag, _ clock: any Clock,
        _ body: (inout [Element]) -> Instant?
    ) {
        var batch: [Element] = []
        var deadline: Instant? = body(&batch)
        while true {
            // Read the stop flag before draining the mailbox. `stop` closes the mailbox before it sets the flag, so
            // once the flag is set, an empty mailbox stays empty.
            let stops = stopping.isSet
            mailbox.drain(into: &batch)
            if !batch.isEmpty {
                deadline = body(&batch)
                batch.removeAll(keepingCapacity: true)
                continue
            }
            if stops { return }
            if let due = deadline, due <= clock.now() {
                deadline = body(&batch)
                batch.removeAll(keepingCapacity: true)
            } else {
                parker.park(until: deadline)
            }
        }
    }

    /// Passes an element to the thread. The element is dropped only if `stop` has been called.
    package func post(_ element: consuming sending Element) {
        if mailbox.post(contentsOf: CollectionOfOne(element)) { parker.unpark() }
    }

    /// Refuses further elements, lets the thread process those already queued, and joins the thread.
    package func stop() {
        mailbox.close()
        stopping.set()
        parker.unpark()
        thread.join()
        assert(mailbox.isEmpty, "the thread ended before its work")
    }
}

/// A flag that is set once, and that all threads can read.
private final class StopFlag: Sendable {
    private let flag = Atomic<Bool>(false)
    var isSet: Bool { flag.load(ordering: .acquiring) }
    func set() { flag.store(true, ordering: .releasing) }
}
