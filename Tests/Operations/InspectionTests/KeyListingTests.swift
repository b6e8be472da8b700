import Base
import MartletUsage
import Testing

@Suite struct KeyListingTests {
    /// Answers the reads of one page from sorted keys.
    private func page(_ query: KeyListing.Query, of keys: [[UInt8]]) -> (listing: KeyListing, reads: Int) {
        var (listing, reads) = (KeyListing(query), 0)
        while let read = listing.read {
            #expect(read.revision == (reads == 0 ? 0 : 7) && !read.key.isEmpty)
            let found = keys.filter { key in
                !key.lexicographicallyPrecedes(read.key) && read.end.map(key.lexicographicallyPrecedes) ?? true
            }
            let rows = found.prefix(read.limit).map { KeyListing.Entry(name: $0, modRevision: 3) }
            listing.add(rows, count: found.count, revision: 7 + Int64(reads))
            reads += 1
        }
        return (listing, reads)
    }

    @Test(arguments: 1...60 as ClosedRange<UInt64>) func pagesAgreeWithAllKeys(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        let letters: [UInt8] = [0, 0x2F, 0x2F, 0x30, 0x41, 0x61, 0xFF]
        func text(_ most: Int) -> [UInt8] { (0..<random.next(below: most)).map { _ in letters[random.next(below: 7)] } }
        let keys = Set((0..<600).map { _ in text(7) }).filter { !$0.isEmpty }.sorted {
            $0.lexicographicallyPrecedes($1)
        }
        var query = KeyListing.Query()
        (query.prefix, query.limit) = (text(3), 1 + random.next(below: 12))
        if seed % 2 == 0 { (query.from, query.to) = (query.prefix + text(3), query.prefix + text(4)) }
        if seed % 3 == 0 { query.contains = [0x61] + text(2) }
        func lower(_ bytes: some Sequence<UInt8>) -> [UInt8] { bytes.map { $0 == 0x41 ? 0x61 : $0 } }
        var expected: [KeyListing.Entry] = []
        for key in keys
        where key.starts(with: query.prefix) && !key.lexicographicallyPrecedes(query.from)
            && (query.to.isEmpty || key.lexicographicallyPrecedes(query.to))
        {
            var entry = KeyListing.Entry(name: key, modRevision: 3)
            if !query.contains.isEmpty {
                guard lower(key.dropFirst(query.prefix.count)).contains(lower(query.contains)) else { continue }
            } else if let end = key.dropFirst(max(query.prefix.count, 1)).firstIndex(of: 0x2F) {
                (entry.name, entry.isPrefix, entry.modRevision) = (Array(key[...end]), true, 0)
            }
            if expected.last?.name == entry.name { expected[expected.count - 1].keys += 1 } else { expected += [entry] }
        }
        var listed: [KeyListing.Entry] = []
        while true {
            let (listing, reads) = page(query, of: keys)
            listed += listing.entries
            #expect(reads <= query.limit + 1)
            guard let next = listing.next else { break }
            #expect(listing.entries.count == query.limit)
            query.from = next
        }
        #expect(listed == expected)
    }

    @Test func aSearchAndLongNamesEndTheirPages() {
        var query = KeyListing.Query()
        let long = (1...5).map { [UInt8](repeating: $0, count: KeyListing.nameBytes / 2) }
        #expect(page(query, of: long).listing.next == long[1] + [0])
        query.contains = [0xFF, 0xFF, 0xFF]
        var listing = KeyListing(query)
        var searched = 0
        while let read = listing.read {
            listing.add(
                Array(repeating: .init(name: read.key, modRevision: 1), count: read.limit), count: .max, revision: 1)
            searched += read.limit
        }
        #expect(listing.next != nil && (KeyListing.searchedKeys..<2 * KeyListing.searchedKeys).contains(searched))
    }

    @Test func aSearchInLongKeysEndsItsPageByBytes() {
        var query = KeyListing.Query()
        query.contains = [UInt8](repeating: 0x61, count: 255) + [0x62]
        let keys = (1...3).map { [$0] + [UInt8](repeating: 0x61, count: KeyListing.searchedBytes / 2) }
        let listing = page(query, of: keys).listing
        #expect(listing.entries.isEmpty && listing.next == keys[1] + [0])
    }

    @Test(arguments: 1...20 as ClosedRange<UInt64>) func findsTextsThatOverlapThemselves(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        func text(_ count: Int) -> [UInt8] { (0..<count).map { _ in 0x61 + UInt8(random.next(below: 2)) } }
        var query = KeyListing.Query()
        query.contains = text(3 + random.next(below: 4))
        let keys = Set((0..<90).map { _ in text(20) }).sorted { $0.lexicographicallyPrecedes($1) }
        #expect(page(query, of: keys).listing.entries.map(\.name) == keys.filter { $0.contains(query.contains) })
    }

    @Test func shortensAReadDownToOneKey() {
        var listing = KeyListing(KeyListing.Query())
        while listing.shorten() {}
        #expect(listing.read?.limit == 1)
    }

    @Test(arguments: ["limit=0", "limit=1001", "from=%f", "x=1", "contains=" + String(repeating: "a", count: 257)])
    func refuses(query: String) {
        #expect(throws: ValueError.self) { try KeyListing.Query(parsing: query[...]) }
    }
}
