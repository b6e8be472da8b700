internal import Base
internal import Dispatch
internal import Glibc
internal import MartletCommandSupport
internal import MartletPlatformLinux

enum StandardInput {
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

    /// Without its line feed; nil at the end.
    /// - Parameter mayBeOpen: whether a last line counts that has no line feed, and so may be cut short.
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

    /// Whether the next read returns at once, with a byte or with the end of the input.
    private static func hasInput(within limit: Duration) -> Bool {
        // The kernel does not know of the bytes in the stream's buffer.
        if let stream, stream.pointee._IO_read_ptr != stream.pointee._IO_read_end { return true }
        var descriptor: pollfd = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
        return poll(&descriptor, 1, Int32(limit / .milliseconds(1))) != 0
    }

    /// Like `line()`, without blocking a thread that tasks need.
    static func nextLine() async -> [UInt8]? {
        await withCheckedContinuation { waiter in
            DispatchQueue(label: "input").async { waiter.resume(returning: line()) }
        }
    }

    /// A terminal does not show it. White space around it does not count, as in etcdctl. The prompt goes to standard
    /// error: a pipe would swallow it.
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

    // Nil if it is not open for reading, as under `nohup`.
    // SAFETY: the C library locks the stream in each call.
    nonisolated(unsafe) private static let stream: UnsafeMutablePointer<FILE>? = fdopen(STDIN_FILENO, "r")
}
