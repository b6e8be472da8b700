internal import ArgumentParser
internal import Base
internal import FoundationEssentials
internal import MartletCommandSupport

/// The operator's tool for snapshots, and for data directories that no server is using.
@main struct MartletUtl: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "martletutl",
        abstract: "Works on snapshots and data directories of Martlet and etcd, with the commands of etcdutl.",
        subcommands: [
            Snapshot.self, Check.self, HashKV.self, Defrag.self, Migrate.self, Backup.self, PrintVersion.self,
            Completion.self, Recover.self, SalvageCommand.self,
        ])

    static func main() {
        do {
            var command: any ParsableCommand = try read(Terminal.words)
            guard let volume = RestoreVolume(command) else { return try command.run() }
            let variables = ProcessInfo.processInfo.environment
            if let job = InstallRestore(volume, variables) { return try job.run(restore(into:adding:)) }
            try command.run()
        } catch {
            Terminal.fail(error)
        }
    }

    private static func restore(into directory: String, adding flags: [String]) throws {
        // The appended flags override the original ones, because the last occurrence of a flag wins.
        var command = try read(Terminal.words + (flags + ["--data-dir=\(directory)"]).map { Array($0.utf8) })
        try command.run()
    }

    private static func read(_ words: [[UInt8]]) throws -> any ParsableCommand {
        let invocation: Invocation = try Invocation(
            words, root: self, syntax: .init(globals: Globals.self, letters: ["w": "write-out"]))
        return try Terminal.parse(invocation, as: self)
    }
}

struct Globals: ParsableArguments {
    @Option(name: .shortAndLong, help: "simple, json, table or fields.", completion: .list(OutputFormat.names))
    var writeOut: String = "simple"
    @Option(help: "How long to wait for a file that is in use; 0 for ever.")
    var timeout: Timeout = Timeout(seconds: 10)
}

struct PrintVersion: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "version", abstract: "Prints the version of etcdutl that this one stands for, and its own.")

    @OptionGroup(visibility: .hidden) var globals: Globals

    func run() { Terminal.printVersion(of: "etcdutl") }
}

struct Completion: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        abstract: "Prints a script that completes commands.", discussion: "source <(martletutl completion bash)")

    @OptionGroup(visibility: .hidden) var globals: Globals
    @Argument(help: "bash, zsh or fish.") var shell: String

    func run() throws { try Terminal.printCompletion(of: MartletUtl.self, shell: shell) }
}
