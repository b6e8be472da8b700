import Dispatch
import Synchronization
import TestSupport
import Testing
import martlet

@Suite(.needsOwnProcess) struct LogQueueTests {
    @Test func anOutputThatHangsHoldsNoCallerAndBoundedMemory() {
        let queue = LogQueue(limit: 100)
        let thawed = DispatchSemaphore(value: 0)
        let written = Mutex<[Int]>([])
        queue.submit(bytes: 10) { thawed.wait() }
        for number in 0..<1_000 { queue.submit(bytes: 10) { written.withLock { $0.append(number) } } }
        #expect(written.withLock { $0.isEmpty } && queue.takeDropped() == 0)
        thawed.signal()
        queue.flush(within: .seconds(Int(patience.components.seconds)))
        #expect(written.withLock { $0 } == Array(0..<9))
        #expect(queue.takeDropped() == 991)
        #expect(queue.takeDropped() == 0)
    }
}
