public import Base

extension DiskFile {
    /// The default implementation, which first copies the pieces into one buffer.
    public func write(pieces: GatheredBytes, at offset: Int64) throws(DiskError) {
        let joined: [UInt8] = pieces.joined
        try write(joined.span.bytes, at: offset)
    }

    /// Writes `bytes` in one call. It uses a gathered write only if they are spread over several buffers.
    package func write(_ bytes: GatheredBytes, at offset: Int64) throws(DiskError) {
        if bytes.count > bytes.tail.count { return try write(pieces: bytes, at: offset) }
        let joined: [UInt8] = bytes.joined
        try write(joined.span.bytes, at: offset)
    }
}

extension DiskAppender {
    /// Appends `bytes` in one call. It uses a gathered write only if they are spread over several buffers.
    package func append(_ bytes: GatheredBytes, at offset: Int64, limit: Int64) throws(DiskError) -> Bool {
        if bytes.count > bytes.tail.count { return try append(pieces: bytes, at: offset, limit: limit) }
        let joined: [UInt8] = bytes.joined
        return try append(joined.span.bytes, at: offset, limit: limit)
    }
}
