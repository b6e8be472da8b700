/// Reads a file without using or changing the page cache. One thread uses a reader at a time.
public protocol UncachedReader: AnyObject {
    /// Reads from the device, with the same contract as ``DiskFile/read(at:count:)``.
    func read(at offset: Int64, count: Int) throws(DiskError) -> [UInt8]
}
