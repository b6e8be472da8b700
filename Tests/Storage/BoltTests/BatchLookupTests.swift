import Base
import MartletBolt
import PlatformSim
import Testing

@Suite struct BatchLookupTests {
    private func key(_ number: Int) -> [UInt8] {
        [UInt8(number >> 8), UInt8(number & 255)] + repeatElement(0, count: 60)
    }

    /// From an inline bucket to four levels.
    @Test(arguments: [1, 8, 60, 4000]) func findsWhatSingleSearchesFind(count: Int) throws {
        var random = SeededGenerator(seed: UInt64(count))
        var options = Database.Options()
        options.pageSize = 1024
        let database = try Database.open("/db", on: SimDisk(), options: options)
        let change = try database.beginWrite()
        try change.createBucket([1])
        for number in 0..<count {
            try change.put(key(2 * number), Array("\(number)".utf8) + repeatElement(7, count: number % 200), in: [1])
        }
        try change.commit()
        let bucket = try #require(try database.beginRead().bucket([1]))

        var numbers = Array(0..<count) + (0..<count).reversed() + stride(from: 0, to: count, by: 7)
        numbers += (0..<500).map { _ in random.next(below: count) }
        var values = BatchLookup(in: bucket)
        #expect(try values.find(numbers.flatMap { key(2 * $0) }, width: 62))
        try #require(values.count == numbers.count)
        for (place, number) in numbers.enumerated() {
            var found: [UInt8] = []
            values.withValue(at: place) { found.append(copying: $0.bytes) }
            #expect(try found == bucket.get(key(2 * number)) && found.count == values.size(at: place))
        }
        for absent in [1, count | 1, 2 * count] { #expect(try !values.find(key(absent), width: 62)) }
        #expect(values.count == numbers.count)
    }
}
