/// A file whose bytes may be read from the device itself. The page cache would hide that the device has lost them.
package protocol UncachedFile: DiskFile {
    /// Nil if the file system has no such reads.
    func makeUncachedReader() -> (any UncachedReader)?
}

/// Reads past the page cache, and leaves that as it is. One thread uses it at a time.
package protocol UncachedReader: AnyObject {
    /// As ``DiskFile/read(at:count:)``.
    func read(at offset: Int64, count: Int) throws(DiskError) -> [UInt8]
}
