import Base
import Testing

@Suite struct GatheredBytesTests {
    @Test(arguments: 1...20 as ClosedRange<UInt64>) func readsLikeOneArray(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        var (gathered, whole, sealed): (GatheredBytes, [UInt8], Int) = (GatheredBytes(), [], 0)
        var kept: [(pieces: [ArraySlice<UInt8>], bytes: [UInt8])] = []
        for _ in 0..<200 {
            let bytes = (0..<random.next(below: 30)).map { _ in UInt8(random.next(below: 256)) }.dropFirst(3)
            switch random.next(below: 40) {
            case 0:
                gathered.removeAll()
                (whole, sealed) = ([], 0)
            case 1..<8:
                gathered.seal()
                sealed = whole.count
            case 8..<20:
                gathered.append(sharing: bytes)
                whole += bytes
                sealed = whole.count
            default:
                gathered.tail += bytes
                whole += bytes
            }
            #expect(gathered.count == whole.count && gathered.joined == whole)
            let start = random.next(below: whole.count + 1)
            let range = start..<start + random.next(below: min(whole.count - start, 60) + 1)
            var (copy, scratch, pieces): ([UInt8], [UInt8], [ArraySlice<UInt8>]) = ([], [9], [])
            gathered.withSpan(of: range, joinedIn: &scratch) { copy.append(copying: $0.bytes) }
            gathered.copy(range, to: &copy)
            #expect(copy == Array(whole[range] + whole[range]))
            #expect(gathered.share(range, to: &pieces) == (range.upperBound <= sealed))
            kept.append((pieces, range.upperBound <= sealed ? Array(whole[range]) : []))
        }
        #expect(kept.allSatisfy { Array($0.pieces.joined()) == $0.bytes }, "a shared piece has changed")
    }
}
