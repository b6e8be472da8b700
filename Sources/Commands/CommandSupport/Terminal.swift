package import ArgumentParser
internal import Base
internal import Glibc
internal import MartletPlatformLinux

/// The standard streams of a tool, and its end.
package enum Terminal {
    /// The arguments without the program's name, which need not be UTF-8.
    package static var words: [[UInt8]] { Array(ProcessArguments.all.dropFirst()) }

    /// Ends the process if the bytes cannot be written: a script must not take a part for the whole.
    package static func write(_ bytes: [UInt8]) {
        if OutputFile.output.write(bytes) { return }
        if errno == EPIPE { exit(128 + SIGPIPE) }
        fail(CommandFailure(.failed, "cannot write the output: \(String(cString: strerror(errno)))"))
    }

    package static func print(_ line: String) { write(Array(line.utf8) + [UInt8(ascii: "\n")]) }

    /// A line on standard error.
    package static func note(_ line: String) { OutputFile.errors.write(line + "\n") }

    package static func fail(_ error: any Error) -> Never {
        if "\(error)" != "" { note("Error: \(error)") }
        exit((error as? CommandFailure)?.code ?? 1)
    }

    /// Prints help and exits if that is what was asked for.
    package static func parse<Root: ParsableCommand>(
        _ invocation: Invocation, as root: Root.Type
    ) throws -> any ParsableCommand {
        do {
            var command: any ParsableCommand = try root.parseAsRoot(invocation.arguments)
            // The parser's own command for help throws its text.
            if type(of: command) != invocation.command { try command.run() }
            return command
        } catch  where root.exitCode(for: error).isSuccess {
            print(root.fullMessage(for: error))
            exit(0)
        } catch {
            throw CommandFailure(.failed, root.message(for: error))
        }
    }

    /// Scripts read the lines of etcd's tool, so Martlet's own version goes to standard error.
    package static func printVersion(of tool: String) {
        let minor: String = Version.api.split(separator: ".").prefix(2).joined(separator: ".")
        print("\(tool) version: \(Version.api)\nAPI version: \(minor)")
        note("Martlet version: \(Version.martlet)")
    }

    package static func printCompletion(of root: any ParsableCommand.Type, shell name: String) throws {
        guard let shell = CompletionShell(rawValue: name) else {
            throw CommandFailure(
                .failed, "no completion for \(name.debugDescription); there is one for bash, zsh and fish")
        }
        print(root.completionScript(for: shell))
    }

    /// Shows the percentage that `body` reports, if standard error is a terminal.
    package static func withProgress<Result>(
        _ title: String, _ body: (_ progress: (Int64, Int64) -> Void) throws -> Result
    ) rethrows -> Result {
        guard OutputFile.errors.isTerminal else { return try body { _, _ in } }
        var shown: Int64?
        defer { if shown != nil { OutputFile.errors.write("\r\u{1B}[K") } }
        return try body { done, total in
            let percent: Int64 = min(100, done * 100 / max(total, 1))
            // Less is done before anybody has read the line.
            guard percent != shown, total > 64 << 20 else { return }
            shown = percent
            OutputFile.errors.write("\r\(title): \(percent) %")
        }
    }
}
