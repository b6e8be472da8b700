import Base
import Foundation
import MartletBackend
import MartletEtcdProto
import MartletMVCC
import StoreTestSupport
import Testing

/// Long values stay in their entries until a commit writes them.
@Suite struct SharedValueTests {
    private func rows(of backend: BufferedBackend) throws -> [[UInt8]] {
        var all: [[UInt8]] = []
        try backend.forEachRow(from: .zero) { (row, value) throws(BackendError) in
            all.append(value.array)
            var alone: [UInt8] = []
            try backend.appendRow(row.revision, to: &alone)
            #expect(alone == all.last)
            return true
        }
        return all
    }

    @Test(arguments: 1...10 as ClosedRange<UInt64>) func sharedAndCopiedValuesAreTheSameRows(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let stores = [try TestStore(), try TestStore()]
        let backends = stores.map(\.store.backend)
        var batches: [CommitBatch] = []
        for main in 2...Int64(80) {
            let entry = (0..<8 + random.next(below: [40, 9000][random.next(below: 2)])).map { UInt8($0 % 251) }
            let row = StoredKeyValue(createRevision: 2, modRevision: main, version: 1, lease: main % 3)
            let (value, shares) = (entry[3...].dropLast(random.next(below: 9)), !random.chance(1, in: 4))
            for backend in backends {
                backend.beginChecksumming(of: LogIndex(UInt64(main))) { [] }
                backend.putRow(
                    Revision(main: main), row, key: [1], value: value, sharesValue: shares && backend === backends[0])
                backend.endChecksumming()
                backend.setConsistentIndex(LogIndex(UInt64(main)), term: Term(1))
            }
            #expect(
                backends[0].applyChecksum == backends[1].applyChecksum && backends[0].liveBytes == backends[1].liveBytes
            )
            guard random.chance(1, in: 6) else { continue }
            #expect(try rows(of: backends[0]) == rows(of: backends[1]), "seed \(seed), revision \(main)")
            for (store, batch) in zip(stores, batches) {
                store.store.backend.committed(try batch.write(to: store.file))
            }
            batches = backends.compactMap { $0.freeze() }
        }
        #expect(try rows(of: backends[0]).count == 79 && backends[0].commits > 2)
    }

    @Test func onlyAValueThatIsMostOfItsEntryIsShared() throws {
        let real = try TestStore()
        for (main, keyBytes, sizes) in [(2, 1, [20_000]), (3, 30_000, [])] as [(Int64, Int, [Int])] {
            try real.put(String(repeating: "k", count: keyBytes), String(repeating: "v", count: 20_000))
            var pieces: [ArraySlice<UInt8>] = []
            _ = real.store.backend.shareRow(Revision(main: main), to: &pieces)
            #expect(pieces.dropFirst().map(\.count) == sizes)
        }
    }
}
