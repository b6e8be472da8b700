extension Disk {
    /// Creates an empty file durably, unless it exists.
    /// - Parameter path: in an existing directory, which it names.
    package func createMarker(_ path: String) throws(DiskError) {
        guard try !exists(path), let slash = path.lastIndex(of: "/") else { return }
        try open(path, .create).close()
        try syncDirectory(String(path[..<slash]))
    }
}
