internal import Glibc
package import Platform

/// An unbuffered writer for standard output, standard error, or a file that is appended to. Foundation's `FileHandle`
/// would link in 45 MB of locale data.
package final class OutputFile: Sendable {
    package static let output: OutputFile = OutputFile(STDOUT_FILENO, isOwned: false)
    package static let errors: OutputFile = OutputFile(STDERR_FILENO, isOwned: false)

    private let descriptor: Int32
    private let isOwned: Bool

    private init(_ descriptor: Int32, isOwned: Bool) {
        self.descriptor = descriptor
        self.isOwned = isOwned
    }

    /// Opens a file for appending. A missing file is created, readable by all users.
    package convenience init(appendingTo path: String) throws(DiskError) {
        let descriptor: Int32 = retryingInterrupts { open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0o644) }
        guard descriptor >= 0 else { throw lastError("open", path) }
        self.init(descriptor, isOwned: true)
    }

    deinit { if isOwned { close(descriptor) } }

    package var isTerminal: Bool { isatty(descriptor) == 1 }

    /// The file's size in bytes; 0 for a pipe, a terminal or another stream.
    package var size: Int { max(0, lseek(descriptor, 0, SEEK_END)) }

    /// Writes `bytes`, and returns whether all of them were written.
    @discardableResult package func write(_ bytes: [UInt8]) -> Bool {
        var done: Int = 0
        while done < bytes.count {
            // SAFETY: the slice is only read, and only inside the closure.
            let count: Int = bytes[done...].withUnsafeBytes { rest in
                retryingInterrupts { Glibc.write(descriptor, rest.baseAddress, rest.count) }
            }
            guard count > 0 else { return false }
            done += count
        }
        return true
    }

    @discardableResult package func write(_ text: String) -> Bool { write(Array(text.utf8)) }
}
