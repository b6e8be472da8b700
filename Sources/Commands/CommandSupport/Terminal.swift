package import ArgumentParser
internal import Base
internal import Glibc
internal import MartletPlatformLinux

/// Gives the command-line tools their arguments, writes their output and errors, and exits with the right code.
package enum Terminal {
    /// The arguments without the program's name, which need not be UTF-8.
    package static var words: [[UInt8]] { Array(ProcessArguments.all.dropFirst()) }

    /// Writes to standard output. If the write fails, the process exits with an error, so that a script does not take
    /// partial output for the whole.
    package static func write(_ bytes: [UInt8]) {
        if OutputFile.output.write(bytes) { return }
        if errno == EPIPE { exit(128 + SIGPIPE) }
        fail(CommandFailure(.failed, "cannot write the output: \(String(cString: strerror(errno)))"))
    }

    package static func print(_ line: String) { write(Array(line.utf8) + [UInt8(ascii: "\n")]) }

    /// Prints a line to standard error.
    package static func note(_ line: String) { OutputFile.errors.write(line + "\n") }

    package static func fail(_ error: any Error) -> Never {
        if "\(error)" != "" { note("Error: \(error)") }
        exit((error as? CommandFailure)?.code ?? 1)
    }

    /// Parses an invocation into the command to run. If help was requested, prints it and exits.
    package static func parse<Root: ParsableCommand>(
        _ invocation: Invocation, as root: Root.Type
    ) throws -> any ParsableCommand {
        // Parsing from the root loads every command, which takes longer than a put. Only help and errors need it.
        if let arguments = invocation.commandArguments, let command = try? invocation.command.parseAsRoot(arguments) {
            return command
        }
        do {
            var command: any ParsableCommand = try root.parseAsRoot(invocation.arguments)
            // For `--help` the parser returns its own help command, which throws the help text when it is run.
            if type(of: command) != invocation.command { try command.run() }
            return command
        } catch  where root.exitCode(for: error).isSuccess {
            print(root.fullMessage(for: error))
            exit(0)
        } catch {
            throw CommandFailure(.failed, root.message(for: error))
        }
    }

    /// Prints the version lines that etcdctl and etcdutl print. Scripts parse those lines, so Martlet's own version
    /// goes to standard error.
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
            // No progress is shown for 64 MiB or less, because the work would finish before anyone could read the
            // percentage.
            guard percent != shown, total > 64 << 20 else { return }
            shown = percent
            OutputFile.errors.write("\r\(title): \(percent) %")
        }
    }
}
