internal import Glibc
package import Platform

/// A stream or a file that is appended to, without a buffer. Foundation's `FileHandle` would bring 45 MB of locales.
package final class OutputFile: Sendable {
    package static let output: OutputFile = OutputFile(STDOUT_FILENO, isOwned: false)
    package static let errors: OutputFile = OutputFile(STDERR_FILENO, isOwned: false)

    private let descriptor: Int32
    private let isOwned: Bool

    private init(_ descriptor: Int32, isOwned: Bool) {
        self.descriptor = descriptor
        self.isOwned = isOwned
    }

    /// Creates a missing file, readable by all.
    package convenience init(appendingTo path: String) throws(DiskError) {
        let descriptor: Int32 = retryingInterrupts { open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0o644) }
        guard descriptor >= 0 else { throw lastError("open", path) }
        self.init(descriptor, isOwned: true)
    }

    deinit { if isOwned { close(descriptor) } }

    package var isTerminal: Bool { isatty(descriptor) == 1 }

    /// 0 for what is no file.
    package var size: Int { max(0, lseek(descriptor, 0, SEEK_END)) }

    /// - Returns: whether all was written.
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
