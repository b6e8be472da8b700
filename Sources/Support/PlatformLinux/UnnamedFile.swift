internal import Glibc
package import Platform

/// A temporary file that no directory lists, so that the kernel removes it even if the process is killed. Open it at
/// `path` as often as needed, and then call `close`.
package struct UnnamedFile {
    /// The path at which this process, and no other, opens the file.
    package let path: String
    private let file: LinuxFile

    /// Creates an empty file on the file system of `directory`.
    package init(in directory: String) throws(DiskError) {
        // The file has a name only while it is empty. `O_TMPFILE` would avoid that, but not every file system has it.
        var template: [CChar] = Array("\(directory)/martlet-XXXXXX".utf8CString)
        let descriptor: Int32 = mkstemp(&template)
        guard descriptor >= 0 else { throw lastError("create a file in", directory) }
        path = "/proc/self/fd/\(descriptor)"
        file = LinuxFile(descriptor: descriptor, path: path)
        guard unlink(template) == 0 else { throw lastError("remove a file in", directory) }
    }

    /// Frees the file's space, as soon as nothing else has it open or mapped.
    package func close() { try? file.close() }
}
