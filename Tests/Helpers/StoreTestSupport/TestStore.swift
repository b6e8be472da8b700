internal import Base
internal import Foundation
package import MartletBackend
package import MartletEtcdProto
package import MartletMVCC
package import Platform
internal import PlatformSim
internal import SwiftProtobuf

/// A store with its own simulated disk, used with encoded requests.
package final class TestStore {
    package static let path = "db"

    package let disk: any Disk
    package let path: String
    package private(set) var file: BackendFile
    package private(set) var store: KeyValueStore
    /// Applied entries, one for each change.
    package var index: UInt64 = 0

    package init(on disk: any Disk = SimDisk(), path: String = TestStore.path) throws {
        self.disk = disk
        self.path = path
        file = try BackendFile.open(path, on: disk)
        store = try KeyValueStore(BufferedBackend(try file.read()))
        index = store.backend.consistentIndex.rawValue
    }

    /// Commits all pending changes.
    package func commit() throws {
        if let batch = store.backend.freeze() { store.backend.committed(try batch.write(to: file)) }
    }

    /// Closes and reopens the file; uncommitted changes are lost.
    /// - Returns: the sizes of its rows.
    @discardableResult
    package func reopen() throws -> RowSizes? {
        try file.close()
        // As a member's start does, with a file that is larger than the memory.
        let reader = IndexedRows(notesSizes: true)
        var options = BackendFile.Options()
        options.cacheBytes = 0
        file = try BackendFile.openUntouched(path, on: disk, options: options, rows: reader)
        try file.createBuckets()
        let rows = reader.take()
        store = try KeyValueStore(BufferedBackend(try file.read()), rows: rows)
        index = store.backend.consistentIndex.rawValue
        return rows?.sizes
    }

    /// Removes all compacted history.
    package func finishCompaction() throws {
        while store.isCompacting { _ = try store.compactStep(limit: 7) }
    }

    private func advance() {
        index += 1
        store.backend.setConsistentIndex(LogIndex(index), term: Term(1))
    }

    package static let header = ResponseHeader(clusterID: ClusterID(11), memberID: MemberID(22), term: Term(33))

    package func range(_ request: Etcdserverpb_RangeRequest) throws -> Etcdserverpb_RangeResponse {
        var out: [UInt8] = []
        try store.range(try request.serializedBytes(), header: Self.header, into: &out)
        return try Etcdserverpb_RangeResponse(serializedBytes: out)
    }

    @discardableResult
    package func put(_ request: Etcdserverpb_PutRequest) throws -> Etcdserverpb_PutResponse {
        let bytes: [UInt8] = try request.serializedBytes()
        var out: [UInt8] = []
        try store.put(try PutCommand(bytes), in: bytes, header: Self.header, into: &out)
        advance()
        return try Etcdserverpb_PutResponse(serializedBytes: out)
    }

    @discardableResult
    package func deleteRange(_ request: Etcdserverpb_DeleteRangeRequest) throws -> Etcdserverpb_DeleteRangeResponse {
        let bytes: [UInt8] = try request.serializedBytes()
        var out: [UInt8] = []
        try store.deleteRange(try DeleteRangeCommand(bytes), in: bytes, header: Self.header, into: &out)
        advance()
        return try Etcdserverpb_DeleteRangeResponse(serializedBytes: out)
    }

    @discardableResult
    package func txn(_ request: Etcdserverpb_TxnRequest) throws -> Etcdserverpb_TxnResponse {
        let bytes: [UInt8] = try request.serializedBytes()
        var out: [UInt8] = []
        try store.txn(try TxnCommand(bytes), in: bytes, header: Self.header, into: &out)
        advance()
        return try Etcdserverpb_TxnResponse(serializedBytes: out)
    }

    // MARK: Short forms

    @discardableResult
    package func put(_ key: String, _ value: String, lease: Int64 = 0) throws -> Int64 {
        try put(
            .with {
                $0.key = Data(key.utf8); $0.value = Data(value.utf8); $0.lease = lease
            }
        ).header.revision
    }

    @discardableResult
    package func delete(_ key: String, to end: String = "") throws -> Int64 {
        try deleteRange(
            .with {
                $0.key = Data(key.utf8); $0.rangeEnd = Data(end.utf8)
            }
        ).header.revision
    }

    package func compact(_ revision: Int64) throws {
        try store.compact(revision)
        advance()
    }

    package func get(_ key: String, revision: Int64 = 0) throws -> String? {
        try range(
            .with {
                $0.key = Data(key.utf8); $0.revision = revision
            }
        ).kvs.first.map { String(decoding: $0.value, as: UTF8.self) }
    }

    /// All keys at a revision.
    package func all(_ revision: Int64 = 0) throws -> [Mvccpb_KeyValue] {
        try range(
            .with {
                $0.key = Data([0]); $0.rangeEnd = Data([0]); $0.revision = revision
            }
        ).kvs
    }
}

/// The error of a call that is expected to be refused.
package func refusal(_ body: () throws -> Void) -> EtcdError? {
    do { try body() } catch StoreError.rejected(let error) { return error } catch { return nil }
    return nil
}
