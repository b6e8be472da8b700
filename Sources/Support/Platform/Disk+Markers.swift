extension Disk {
    /// Creates an empty file durably, unless it exists.
    /// - Parameter path: the file's path, which must include a directory that exists.
    package func createMarker(_ path: String) throws(DiskError) {
        guard try !exists(path), let slash = path.lastIndex(of: "/") else { return }
        try open(path, .create).close()
        try syncDirectory(String(path[..<slash]))
    }
}
