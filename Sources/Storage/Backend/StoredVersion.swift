package import Base
internal import MartletBolt
internal import MartletEtcdProto
internal import Platform

/// An immutable version of the backend's file, for reading. While it exists, the pages of that version are not reused.
public struct StoredVersion: Sendable {
    private let transaction: ReadTransaction
    /// The open buckets, indexed by the raw value of `BackendBucket`. Only `martlet` can be nil.
    private let buckets: [Bucket?]
    public let statistics: BackendStatistics

    init(_ database: Database, named name: String) throws(BackendError) {
        do throws(BoltError) {
            let transaction = try database.beginRead(named: name)
            var buckets: [Bucket?] = []
            for bucket in BackendBucket.allCases {
                let found = try transaction.bucket(bucket.nameBytes)
                guard found != nil || bucket == .martlet else {
                    throw .corrupted(file: database.path, page: 0, reason: "no bucket \(bucket.name)")
                }
                buckets.append(found)
            }
            self.transaction = transaction
            self.buckets = buckets
            let figures = database.statistics
            statistics = BackendStatistics(
                size: Int(figures.size), sizeInUse: Int(figures.bytesInUse), hasReclaimWork: figures.hasReclaimWork,
                pagesWithoutChecksum: figures.pagesWithoutChecksum)
        } catch {
            throw BackendError(error)
        }
    }

    /// A description of the first damage that any reader or writer has found since the file was opened.
    package var damage: String? { transaction.damage?.description }

    /// Marks all pages of the file as unverified, so that the next read of each page verifies it again.
    package func forgetVerifiedPages() { transaction.forgetVerifiedPages() }

    /// The bucket `key`, which holds the rows of all revisions.
    var rows: Bucket {
        guard let bucket = buckets[BackendBucket.key.rawValue] else { preconditionFailure("`init` has found it") }
        return bucket
    }

    func get(_ key: [UInt8], in bucket: BackendBucket) throws(BackendError) -> [UInt8]? {
        do throws(BoltError) { return try buckets[bucket.rawValue]?.get(key) } catch { throw BackendError(error) }
    }

    /// Reads the value of `key` as a big-endian 64-bit number. Returns nil if the key is absent.
    func unsigned(_ key: [UInt8], in bucket: BackendBucket) throws(BackendError) -> UInt64? {
        guard let value = try get(key, in: bucket) else { return nil }
        guard value.count == 8 else {
            throw .malformedRow(bucket: bucket.name, key: key, reason: "\(value.count) bytes where 8 are expected")
        }
        return value.span.bytes.bigEndian64(at: 0)
    }

    /// Appends the value of a row of bucket `key` to `out`, as a length-delimited field if `field` is given.
    /// - Returns: whether there is such a row.
    package func appendRow(_ revision: Revision, field: Int?, to out: inout [UInt8]) throws(BackendError) -> Bool {
        let key: InlineArray<17, UInt8> = RowKey.bytes(of: revision)
        do throws(BoltError) {
            let found: Void? = try buckets[BackendBucket.key.rawValue]?.withValue(for: key.span) {
                (value) throws(BoltError) in
                if let field { Wire.appendBytesHeader(field, count: value.count, to: &out) }
                out.append(copying: value.bytes)
            }
            return found != nil
        } catch {
            throw BackendError(error)
        }
    }

    /// Appends the value of a row of bucket `key` to `out`, and verifies its page even if that was done recently. After
    /// an error the appended bytes are invalid.
    /// - Returns: whether there is such a row.
    func appendVerifiedRow(_ revision: Revision, to out: inout [UInt8]) throws(BackendError) -> Bool {
        let key: InlineArray<17, UInt8> = RowKey.bytes(of: revision)
        do throws(BoltError) {
            return try rows.withVerifiedValue(for: key.span) { out.append(copying: $0.bytes) }
        } catch {
            throw BackendError(error)
        }
    }

    package func size(ofRow revision: Revision) throws(BackendError) -> Int? {
        let key: InlineArray<17, UInt8> = RowKey.bytes(of: revision)
        do throws(BoltError) {
            return try buckets[BackendBucket.key.rawValue]?.withValue(for: key.span) { (value) throws(BoltError) in
                value.count
            }
        } catch {
            throw BackendError(error)
        }
    }

    /// Whether a row can be read without waiting for the disk.
    package func isResident(_ row: Revision) -> Bool {
        buckets[BackendBucket.key.rawValue]?.isResident(RowKey(row).encoded) ?? true
    }

    /// Prefetches rows into memory, and blocks on the disk. From each group it loads the first rows, up to about
    /// `limit` bytes.
    package func load(_ groups: [[Revision]], limit: Int) {
        buckets[BackendBucket.key.rawValue]?.load(groups.map { $0.map { RowKey($0).encoded } }, limit: limit)
    }

    /// Calls `body` with the value of each row from `start` on, until it returns false.
    package func forEachRow(from start: Revision, _ body: (Span<UInt8>) -> Bool) throws(BackendError) {
        try forEach(in: .key, from: RowKey(start).encoded) { _, value in body(value) }
    }

    /// Calls `body` with the items of a bucket from `start` on, in key order, until it returns false.
    func forEach(
        in bucket: BackendBucket, from start: [UInt8], _ body: (Span<UInt8>, Span<UInt8>) throws(BackendError) -> Bool
    ) throws(BackendError) {
        guard let bucket = buckets[bucket.rawValue] else { return }
        var failure: BackendError?
        do throws(BoltError) {
            var cursor = bucket.cursor()
            var goOn = try start.isEmpty ? cursor.first() : cursor.seek(start)
            while goOn {
                goOn = try cursor.withItem { (key, value) throws(BoltError) -> Bool in
                    do throws(BackendError) { return try body(key, value) } catch {
                        failure = error
                        return false
                    }
                }
                if goOn { goOn = try cursor.next() }
            }
        } catch {
            throw BackendError(error)
        }
        if let failure { throw failure }
    }
}

extension BackendError {
    init(_ error: BoltError) {
        switch error {
        case .locked(let path): self = .locked(path)
        case .disk(let cause) where cause.reason == .noSpace: self = .noSpace("backend: \(error)")
        case .disk(let error): self = .disk("backend: \(error)")
        case .corrupted: self = .damaged("backend: \(error)")
        default: self = .file("backend: \(error)")
        }
    }
}
