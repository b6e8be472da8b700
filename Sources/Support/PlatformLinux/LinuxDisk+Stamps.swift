public import Platform

extension LinuxDisk: StampingDisk {
    public func stamp(_ path: String) throws(DiskError) -> FileStamp { try SystemFiles.stamp(path) }
}
