internal import Glibc

package enum ProcessArguments {
    /// The command-line arguments as raw bytes. `CommandLine.arguments` would replace bytes that are not valid UTF-8.
    package static var all: [[UInt8]] {
        (0..<Int(CommandLine.argc)).compactMap { index in
            // SAFETY: each of the `argc` arguments ends in a zero, and lives as long as the process.
            CommandLine.unsafeArgv[index].map { Array(UnsafeRawBufferPointer(start: $0, count: strlen($0))) }
        }
    }
}
