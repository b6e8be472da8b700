/// A file that can be read directly from the device. Reading through the page cache would hide data that the device has
/// lost.
package protocol UncachedFile: DiskFile {
    /// Returns a reader that bypasses the page cache, or nil if the file system does not support that.
    func makeUncachedReader() -> (any UncachedReader)?
}

/// Reads a file without using or changing the page cache. One thread uses a reader at a time.
package protocol UncachedReader: AnyObject {
    /// Reads from the device, with the same contract as ``DiskFile/read(at:count:)``.
    func read(at offset: Int64, count: Int) throws(DiskError) -> [UInt8]
}
