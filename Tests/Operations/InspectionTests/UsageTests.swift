import Base
import MartletUsage
import Testing

@Suite struct UsageTests {
    private func count(_ rows: [([UInt8], Int)], _ query: KeyUsage.Query) -> KeyUsage {
        var counter = UsageCounter(query)
        for (key, bytes) in rows { counter.add(key.span, valueBytes: bytes) }
        return counter.finish(at: 7)
    }

    @Test(arguments: 1...20 as ClosedRange<UInt64>) func agreesWithATableOfAllParts(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let letters: [UInt8] = [0, 0x2E, 0x2F, 0x2F, 0x30, 0xFF]
        func text(_ most: Int) -> [UInt8] { (0..<random.next(below: most)).map { _ in letters[random.next(below: 6)] } }
        var query = KeyUsage.Query()
        (query.prefix, query.depth, query.limit) = (text(3), 1 + random.next(below: 3), 1 + random.next(below: 30))
        let keys = Set((0..<500).map { _ in query.prefix + text(7) }).filter { !$0.isEmpty }
        let rows = keys.sorted { $0.lexicographicallyPrecedes($1) }.map { ($0, random.next(below: 5)) }
        var parts: [[UInt8]: KeyUsage.Part] = [:]
        for (key, bytes) in rows {
            let ends = key.indices.dropFirst(max(query.prefix.count, 1)).filter { key[$0] == 0x2F }
            let isPrefix = ends.count >= query.depth
            let name = isPrefix ? Array(key[...ends[query.depth - 1]]) : key
            parts[name, default: .init(name: name, isPrefix: isPrefix, keys: 0, bytes: 0)].keys += 1
            parts[name]?.bytes += key.count + bytes
        }
        let largest = parts.values.sorted {
            $0.bytes == $1.bytes ? $0.name.lexicographicallyPrecedes($1.name) : $0.bytes > $1.bytes
        }
        let usage = count(rows, query)
        #expect(usage.parts == Array(largest.prefix(query.limit)) && usage.partCount == parts.count)
        #expect(usage.keys == rows.count && usage.bytes == largest.reduce(0) { $0 + $1.bytes })
        #expect(KeyUsage(try JSON.parse(usage.json.text.utf8)) == usage)
        query.separator = UInt8(random.next(below: 256))
        #expect(try KeyUsage.Query(parsing: query.text[...]) == query)
    }

    @Test(arguments: 1...50 as ClosedRange<UInt64>) func spansCoverEachPermittedKeyOnce(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        let letters: [UInt8] = [0, 1, 2, 0xFF]
        let short: [[UInt8]] = letters.flatMap { first in [[first]] + letters.map { [first, $0] } }
        let permissions: [(key: [UInt8], end: [UInt8])] = (0..<5).map { _ in
            let key: [UInt8] = short[random.next(below: short.count)]
            let ends: [[UInt8]] = [[], KeyListing.end(of: key) ?? [0], short[random.next(below: short.count)]]
            return (key, ends[random.next(below: ends.count)])
        }
        func has(_ span: KeySpan, _ key: [UInt8]) -> Bool {
            !key.lexicographicallyPrecedes(span.start) && (span.end.map { key.lexicographicallyPrecedes($0) } ?? true)
        }
        let given: [KeySpan] = permissions.map { KeySpan(key: $0.key, rangeEnd: $0.end) }
        let spans: [KeySpan] = KeySpan.withoutOverlaps(given)
        for key in short + short.map({ $0 + [0] }) {
            let holders: [KeySpan] = spans.filter { has($0, key) }
            #expect(holders.count == (given.contains { has($0, key) } ? 1 : 0), "\(key)")
            #expect(holders.allSatisfy { key.starts(with: $0.commonPrefix) }, "\(key)")
            for span in spans where span.isPrefix { #expect(has(span, key) == key.starts(with: span.start)) }
        }
    }

    @Test func takesEscapesInEitherCase() throws {
        #expect(try KeyUsage.Query(parsing: "prefix=%2F%c3%A9").prefix == [0x2F, 0xC3, 0xA9])
    }

    @Test func keepsNoLongName() {
        let long = [UInt8](repeating: 0x61, count: UsageCounter.longestName)
        let usage = count([(long.dropLast(), 0), (long, 0), (long + [1], 0), (long + long, 0)], KeyUsage.Query())
        #expect(usage.parts.map(\.name) == [long, long.dropLast()] && usage.parts.map(\.keys) == [3, 1])
    }

    @Test(arguments: [
        "depth=0", "depth=65", "limit=1001", "limit=", "separator=", "separator=ab", "prefix=%", "prefix=%zz", "x=1",
    ])
    func refuses(query: String) {
        #expect(throws: ValueError.self) { try KeyUsage.Query(parsing: query[...]) }
    }
}
