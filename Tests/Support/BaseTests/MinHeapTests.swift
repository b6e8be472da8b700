import Base
import Testing

@Suite struct MinHeapTests {
    @Test(arguments: 1...UInt64(5)) func givesTheLeastElement(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        var (heap, model) = (MinHeap<Int>(), [Int]())
        for step in 0..<600 {
            if step < 300, random.chance(2, in: 3) {
                model.append(random.next(below: 50))
                heap.insert(model[model.count - 1])
                model.sort(by: >)
            } else {
                #expect(heap.popMin() == model.popLast())
            }
            #expect(heap.count == model.count)
        }
    }
}
