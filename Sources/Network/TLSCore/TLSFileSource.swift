internal import MartletPOSIX
package import Platform

/// The file operations with which certificates, keys and revocation lists are read. They can use the real file system,
/// a `Disk`, or bytes in memory.
package struct TLSFileSource: Sendable {
    package static let system: TLSFileSource = TLSFileSource { _ in nil }

    let read: @Sendable (_ path: String, _ limit: Int) throws(DiskError) -> [UInt8]
    let stamp: @Sendable (_ path: String) throws(DiskError) -> FileStamp
    let list: @Sendable (_ directory: String) throws(DiskError) -> [String]

    /// - Parameter inMemory: returns the bytes that stand in for the file at a path, or nil to read the real file.
    package init(inMemory: @escaping @Sendable (String) -> [UInt8]?) {
        read = { (path, limit) throws(DiskError) in
            if let bytes = inMemory(path) { return bytes }
            return try SystemFiles.read(path, limit: limit)
        }
        stamp = { path throws(DiskError) in
            guard let bytes = inMemory(path) else { return try SystemFiles.stamp(path) }
            return FileStamp(inode: 0, size: Int64(bytes.count), modified: Int64(bytes.hashValue))
        }
        list = { path throws(DiskError) in try SystemFiles.list(path) }
    }

    package init(_ disk: any Disk) {
        read = { (path, limit) throws(DiskError) in try disk.contents(of: path, limit: limit) }
        stamp = { path throws(DiskError) in try disk.stamp(path) }
        list = { path throws(DiskError) in try disk.list(path) }
    }
}
