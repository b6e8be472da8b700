package import Base

/// A file that can write `GatheredBytes` directly, without first joining the pieces into one buffer.
package protocol GatheringFile: DiskFile {
    /// Writes all pieces at `offset`, with the same contract as ``DiskFile/write(_:at:)``.
    func write(pieces: GatheredBytes, at offset: Int64) throws(DiskError)
}

/// An appender that can write `GatheredBytes` directly, without first joining the pieces into one buffer.
package protocol GatheringAppender: DiskAppender {
    /// Appends all pieces at `offset`, with the same contract as ``DiskAppender/append(_:at:limit:)``.
    func append(pieces: GatheredBytes, at offset: Int64, limit: Int64) throws(DiskError) -> Bool
}

extension DiskFile {
    /// Writes `bytes` in one call. The pieces are first copied into one buffer, unless the file is a ``GatheringFile``.
    package func write(_ bytes: GatheredBytes, at offset: Int64) throws(DiskError) {
        if bytes.count > bytes.tail.count, let file = self as? any GatheringFile {
            return try file.write(pieces: bytes, at: offset)
        }
        let joined: [UInt8] = bytes.joined
        try write(joined.span.bytes, at: offset)
    }
}

extension DiskAppender {
    /// Appends `bytes` in one call. The pieces are first copied into one buffer, unless the appender is a
    /// ``GatheringAppender``.
    package func append(_ bytes: GatheredBytes, at offset: Int64, limit: Int64) throws(DiskError) -> Bool {
        if bytes.count > bytes.tail.count, let appender = self as? any GatheringAppender {
            return try appender.append(pieces: bytes, at: offset, limit: limit)
        }
        let joined: [UInt8] = bytes.joined
        return try append(joined.span.bytes, at: offset, limit: limit)
    }
}
