import Base
import Testing

@Suite("Base") struct BaseTests {
    @Test("The same seed gives the same numbers; the first ones never change")
    func seededGenerator() {
        var a = SeededGenerator(seed: 42)
        var b = SeededGenerator(seed: 42)
        let first = (0..<4).map { _ in a.next() }
        #expect(first == (0..<4).map { _ in b.next() })
        #expect(Set(first).count == 4)
        var c = SeededGenerator(seed: 43)
        #expect(c.next() != first[0])
        for _ in 0..<1000 { #expect((0..<7).contains(a.next(below: 7))) }
    }

    @Test(
        "A mailbox refuses what is offered beyond its limit, takes all that is posted, and keeps order",
        arguments: [1, 7, 64])
    func mailbox(limit: Int) {
        let box = Mailbox<Int>(limit: limit)
        for i in 0..<limit { #expect(box.offer(contentsOf: [i]) == (i == 0 ? .first : .behindOthers)) }
        #expect(box.offer(contentsOf: [-1]) == .refused)
        #expect(!box.post(contentsOf: [limit, limit + 1]), "the sender of the first element has woken the receiver")
        #expect(box.offer(contentsOf: [-1]) == .refused)
        var batch: [Int] = []
        box.drain(into: &batch)
        #expect(batch == Array(0..<limit + 2))
        #expect(box.offer(contentsOf: Array(0...limit)) == .refused, "all or none")
        #expect(box.post(contentsOf: [1]))
        box.close()
        #expect(box.offer(contentsOf: [1]) == .refused)
    }

    @Test("A histogram counts each value in the first bucket that holds it")
    func histogram() {
        var h = Histogram(from: 0.001, doubling: 3)
        for v in [0.0005, 0.001, 0.0011, 0.004, 9] { h.observe(v) }
        #expect(h.bounds == [0.001, 0.002, 0.004])
        #expect(h.counts == [2, 1, 1, 1])
        #expect(h.count == 5)
    }
}
