internal import Glibc

package enum ProcessArguments {
    /// As the kernel passed them; `CommandLine.arguments` replaces what is not UTF-8.
    package static var all: [[UInt8]] {
        (0..<Int(CommandLine.argc)).compactMap { index in
            // SAFETY: each of the `argc` arguments ends in a zero, and lives as long as the process.
            CommandLine.unsafeArgv[index].map { Array(UnsafeRawBufferPointer(start: $0, count: strlen($0))) }
        }
    }
}
