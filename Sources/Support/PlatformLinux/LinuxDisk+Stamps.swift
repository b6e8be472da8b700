public import Platform

extension LinuxDisk {
    public func stamp(_ path: String) throws(DiskError) -> FileStamp { try SystemFiles.stamp(path) }

    public func contents(of path: String, limit: Int) throws(DiskError) -> [UInt8] {
        try SystemFiles.read(path, limit: limit)
    }
}
