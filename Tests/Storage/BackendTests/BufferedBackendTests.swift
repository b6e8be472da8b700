import Base
import MartletBackend
import PlatformSim
import Testing

/// Reads see the file, the batch that is being written, and the changes since.
@Suite struct BufferedBackendTests {
    private let file: BackendFile
    private let backend: BufferedBackend

    init() throws {
        file = try BackendFile.open("db", on: SimDisk())
        backend = try BufferedBackend(try file.read())
    }

    private func items(from start: [UInt8] = [], to end: [UInt8]? = nil, limit: Int? = nil) throws -> [[UInt8]] {
        var found: [[UInt8]] = []
        try backend.forEach(in: .cluster, from: start, to: end, limit: limit) { key, value in
            found.append(key + value)
            return true
        }
        return found
    }

    private func commit(_ batch: CommitBatch?) throws { backend.committed(try #require(batch).write(to: file)) }

    @Test func threeLayers() throws {
        for key in 1...4 as ClosedRange<UInt8> { backend.put([key], [10], in: .cluster) }
        try commit(backend.freeze())
        backend.put([2], [20], in: .cluster)
        backend.delete([3], in: .cluster)
        backend.put([5], [20], in: .cluster)
        let batch = backend.freeze()
        backend.delete([1], in: .cluster)
        backend.put([3], [30], in: .cluster)
        backend.put([6], [30], in: .cluster)
        let expected: [[UInt8]] = [[2, 20], [3, 30], [4, 10], [5, 20], [6, 30]]
        #expect(try items() == expected)
        #expect(try items(from: [3], to: [6]) == Array(expected[1..<4]))
        #expect(try items(limit: 2) == Array(expected[..<2]))
        #expect(try backend.get([1], in: .cluster) == nil)
        #expect(try backend.get([5], in: .cluster) == [20])
        let hasSecondBatch = backend.freeze() != nil
        #expect(!hasSecondBatch, "only one batch is written at a time")
        try commit(batch)
        #expect(try items() == expected)
        try commit(backend.freeze())
        #expect(try items() == expected)
        let reopened = try BufferedBackend(try file.read()).items(in: .cluster)
        #expect(reopened.map { $0.key + $0.value } == expected)
    }

    @Test func theIndexIsCommittedWithItsChanges() throws {
        backend.put([1], [1], in: .cluster)
        backend.setConsistentIndex(LogIndex(7), term: Term(2))
        let batch = backend.freeze()
        backend.setConsistentIndex(LogIndex(9), term: Term(3))
        try commit(batch)
        #expect(backend.committedIndex == LogIndex(7) && backend.consistentIndex == LogIndex(9))
        let stored = try BufferedBackend(try file.read())
        #expect(stored.consistentIndex == LogIndex(7) && stored.consistentTerm == Term(2))
        #expect(backend.hasChanges, "the index has moved since")
    }

    /// Rows of bucket `key`, one for each main revision.
    private func put(_ revisions: ClosedRange<Int64>) {
        for main in revisions {
            let row = StoredKeyValue(createRevision: main, modRevision: main, version: 1, lease: 0)
            backend.putRow(Revision(main: main), row, key: [UInt8(main)], value: [1, 2])
        }
    }

    private func rows(from start: Int64 = 0, through end: Int64 = .max) throws -> [Int64] {
        var found: [Int64] = []
        try backend.forEachRow(from: Revision(main: start), through: end) { row, value in
            found.append(row.revision.main)
            return value.count > 0
        }
        return found
    }

    @Test func rowsOfThreeLayers() throws {
        put(2...4)
        try commit(backend.freeze())
        put(5...7)
        let batch = backend.freeze()
        put(8...10)
        for main in [3, 6, 9] as [Int64] { backend.removeRow(RowKey(Revision(main: main))) }
        #expect(try rows() == [2, 4, 5, 7, 8, 10])
        #expect(try rows(from: 4, through: 8) == [4, 5, 7, 8])
        var value: [UInt8] = []
        let isFound = try backend.appendRow(Revision(main: 5), to: &value)
        #expect(isFound)
        #expect(try backend.get(RowKey(Revision(main: 5)).encoded, in: .key) == value)
        try commit(batch)
        try commit(backend.freeze())
        #expect(try rows() == [2, 4, 5, 7, 8, 10])
    }
}

@Suite struct RowKeyTests {
    @Test func encoding() {
        let key = RowKey(Revision(main: 0x0102, sub: 3), isTombstone: true)
        #expect(Hexadecimal.text(key.encoded) == "00000000000001025f000000000000000374")
        #expect(parsed(key.encoded) == key)
        #expect(parsed(RowKey(Revision(main: 7)).encoded) == RowKey(Revision(main: 7)))
    }

    @Test(arguments: [
        "", "00000000000001025f00000000000000", "00000000000001025e0000000000000003",
        "00000000000001025f000000000000000373", "00000000000001025f00000000000000037474",
        "80000000000001025f0000000000000003", "00000000000001025f8000000000000003",
    ])
    func refused(text: String) throws {
        #expect(parsed(try #require(Hexadecimal.bytes(text.utf8))) == nil)
    }

    private func parsed(_ bytes: [UInt8]) -> RowKey? { RowKey(bytes.span.bytes) }
}
