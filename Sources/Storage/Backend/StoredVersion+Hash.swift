internal import Base

extension StoredVersion {
    /// Keys of `meta` that differ between members.
    private static let unhashedMeta = [MetaKey.consistentIndex, MetaKey.term, MetaKey.storageVersion]

    /// The hash over all buckets except `martlet`, which etcd's members do not have. Format: docs/formats/backend.md,
    /// "Hashes". O(size of the file), on any thread that may block.
    public func hash() throws(BackendError) -> UInt32 {
        var crc = CRC32C()
        for bucket in BackendBucket.shared {
            crc.update(bucket.nameBytes)
            try forEach(in: bucket, from: []) { (key, value) throws(BackendError) -> Bool in
                if bucket == .meta, Self.unhashedMeta.contains(where: { key.array == $0 }) { return true }
                crc.update(key.bytes)
                crc.update(value.bytes)
                return true
            }
        }
        return crc.value
    }
}
