internal import Glibc
internal import MartletOperations
internal import MartletStreams

/// A byte source that reads standard input, a pipe or a file sequentially.
final class StreamSource: ByteSource {
    let name: String
    private let descriptor: Int32
    private var buffer: [UInt8] = Array(repeating: 0, count: 1 << 20)

    /// - Parameter path: the file to read, or `-` for standard input.
    init(_ path: String) throws {
        name = path == "-" ? "standard input" : path
        descriptor = path == "-" ? dup(STDIN_FILENO) : open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw Self.failure(name) }
    }

    deinit { close(descriptor) }

    var isTerminal: Bool { isatty(descriptor) == 1 }

    /// Returns whether `path` is standard input, a FIFO or a socket, all of which can be read only once.
    static func isPipe(_ path: String) -> Bool {
        var status: stat = stat()
        return path == "-" || stat(path, &status) == 0 && [S_IFIFO, S_IFSOCK].contains(status.st_mode & S_IFMT)
    }

    func next() throws -> [UInt8] {
        while true {
            let count: Int = read(descriptor, &buffer, buffer.count)
            if count >= 0 { return Array(buffer[..<count]) }
            guard errno == EINTR || errno == EAGAIN else { throw Self.failure(name) }
            // Wait for input, because the other end may have made the pipe non-blocking.
            var wanted: pollfd = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
            poll(&wanted, 1, -1)
        }
    }

    private static func failure(_ name: String) -> CommandFailure {
        CommandFailure(.failed, "cannot read \(name): \(String(cString: strerror(errno)))")
    }
}
