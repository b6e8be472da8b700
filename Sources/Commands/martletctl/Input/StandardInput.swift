internal import Base
internal import Dispatch
internal import Glibc
internal import MartletCommandSupport
internal import MartletPlatformLinux

/// Reads values, lines and passwords from standard input as raw bytes.
enum StandardInput {
    static var isTerminal: Bool { isatty(STDIN_FILENO) == 1 }

    /// Whether the input is a regular file. The end of a pipe, in contrast, may mean that its writer has died.
    static var isFile: Bool {
        var status: stat = stat()
        return fstat(STDIN_FILENO, &status) == 0 && status.st_mode & S_IFMT == S_IFREG
    }

    /// Whether a read has met the end of the input.
    static var hasEnded: Bool { stream.map { feof($0) != 0 } ?? false }

    /// Whether the input is not open for reading, or a read has failed.
    static var hasFailed: Bool { stream.map { ferror($0) != 0 } ?? true }

    static func all() throws -> [UInt8] {
        let failure: CommandFailure = CommandFailure(
            .arguments, "cannot read standard input; give the value as an argument")
        guard let stream else { throw failure }
        var bytes: [UInt8] = []
        var block: [UInt8] = Array(repeating: 0, count: 1 << 16)
        while case let count = fread(&block, 1, block.count, stream), count > 0 { bytes += block[..<count] }
        guard ferror(stream) == 0 else { throw failure }
        return bytes
    }

    /// Reads the next line without its line feed, or returns nil at the end of the input.
    /// - Parameter mayBeOpen: whether to accept a last line that has no line feed, and so may be cut short.
    static func line(mayBeOpen: Bool = false) -> [UInt8]? {
        guard let stream else { return nil }
        var line: [UInt8] = []
        while case let byte = getc(stream), byte != EOF {
            if byte == 10 { return line }
            line.append(UInt8(byte))
        }
        return mayBeOpen && !line.isEmpty ? line : nil
    }

    /// Skips white space, and returns the text that follows it up to the end of its line.
    /// - Returns: nil if the input ends, or stays silent for `limit`, before any text has come.
    static func remainingText(unlessSilentFor limit: Duration) -> [UInt8]? {
        guard let stream else { return nil }
        var text: [UInt8] = []
        while hasInput(within: limit), case let byte = getc(stream), byte != EOF {
            if text.isEmpty, GoString.isSpace(UInt8(byte)) { continue }
            if byte == 10 { break }
            text.append(UInt8(byte))
        }
        return text.isEmpty ? nil : text
    }

    /// Returns whether a byte or the end of the input becomes readable within `limit`.
    private static func hasInput(within limit: Duration) -> Bool {
        // Check the stream's own buffer first, because `poll` cannot see the bytes in it.
        if let stream, stream.pointee._IO_read_ptr != stream.pointee._IO_read_end { return true }
        var descriptor: pollfd = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
        return poll(&descriptor, 1, Int32(limit / .milliseconds(1))) != 0
    }

    /// Reads the next line like `line()`, but without blocking a thread of Swift's cooperative pool.
    static func nextLine() async -> [UInt8]? {
        await withCheckedContinuation { waiter in
            DispatchQueue(label: "input").async { waiter.resume(returning: line()) }
        }
    }

    /// Prompts for a password and reads it, with the terminal's echo turned off. Surrounding white space is trimmed, as
    /// in etcdctl. The prompt goes to standard error, because a pipe on standard output would swallow it.
    static func password(_ prompt: String) throws -> String {
        var usual: termios = termios()
        let isTerminal: Bool = tcgetattr(STDIN_FILENO, &usual) == 0
        if isTerminal {
            var silent: termios = usual
            silent.c_lflag &= ~tcflag_t(ECHO)
            tcsetattr(STDIN_FILENO, TCSANOW, &silent)
        }
        let former: (@convention(c) (Int32) -> Void)? = signal(SIGINT) { number in
            var settings: termios = termios()
            tcgetattr(STDIN_FILENO, &settings)
            settings.c_lflag |= tcflag_t(ECHO)
            tcsetattr(STDIN_FILENO, TCSANOW, &settings)
            signal(number, SIG_DFL)
            raise(number)
        }
        defer { signal(SIGINT, former) }
        OutputFile.errors.write(prompt)
        defer {
            if isTerminal { tcsetattr(STDIN_FILENO, TCSANOW, &usual) }
            Terminal.note("")
        }
        guard let line = line(mayBeOpen: true) else { throw CommandFailure(.arguments, "failed to ask password: EOF") }
        return String(decoding: line, as: UTF8.self).trimmingWhitespace
    }

    // The C stream for standard input. It is nil if the descriptor is not open for reading, as under `nohup`.
    // SAFETY: the C library locks the stream in each call.
    nonisolated(unsafe) private static let stream: UnsafeMutablePointer<FILE>? = fdopen(STDIN_FILENO, "r")
}
