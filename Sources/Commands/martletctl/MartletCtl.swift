internal import ArgumentParser
internal import Base
internal import CMartletProcess
internal import FoundationEssentials
internal import Glibc
internal import MartletClient
internal import MartletCommandSupport
internal import MartletEtcdProto
internal import MartletPlatformLinux
internal import NIOCore

/// The entry point of `martletctl`, the command-line client that has the commands of etcdctl.
@main struct MartletCtl: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "martletctl", abstract: "A client of Martlet and etcd, with the commands of etcdctl.",
        discussion: """
              martletctl put greeting hello
              martletctl get greet --prefix
              martletctl --endpoints 10.0.0.1:2379 endpoint status --cluster -w table

            `martletctl options` lists the flags that all commands take.
            """,
        groupedSubcommands: [
            CommandGroup(
                name: "Key", subcommands: [Get.self, Put.self, Del.self, Txn.self, Watch.self, Compaction.self]),
            CommandGroup(
                name: "Repair",
                subcommands: [Doctor.self, Top.self, Du.self, Ls.self, History.self, UndoRevision.self]),
            CommandGroup(name: "Coordination", subcommands: [LeaseCommands.self, Lock.self, Elect.self]),
            CommandGroup(
                name: "Cluster",
                subcommands: [
                    MemberCommands.self, EndpointCommands.self, SnapshotCommands.self, Defrag.self, AlarmCommands.self,
                    MoveLeader.self, DowngradeCommands.self, BackupCommands.self, KubernetesCommands.self,
                ]),
            CommandGroup(
                name: "Access",
                subcommands: [AuthCommands.self, UserCommands.self, RoleCommands.self, TenantCommands.self]),
            CommandGroup(
                name: "Other",
                subcommands: [MakeMirror.self, CheckCommands.self, PrintVersion.self, Completion.self, Options.self]),
        ])

    static let syntax: Invocation.Syntax = Invocation.Syntax(
        globals: Globals.self, letters: ["w": "write-out", "d": "discovery-srv", "i": "interactive", "l": "listen"])

    /// The number of threads outside NIO's two pools: libdispatch's, and one for DNS.
    private static let singleThreads: Int = 6

    static func main() async {
        _ = Inheritance.atStart
        if Terminal.words.first == LockGuard.argument { LockGuard.run(Array(Terminal.words.dropFirst())) }
        do {
            var invocation: Invocation = try Invocation(Terminal.words, root: self, syntax: syntax)
            if invocation.command is Lock.Type { try Lock.requireWholeProgram(in: invocation) }
            try invocation.readEnvironment(ProcessInfo.processInfo.environment, prefix: "ETCDCTL_")
            var command: any ParsableCommand = try Terminal.parse(invocation, as: self)
            if command is BackupCommands.Run {
                // `backup run` runs for months, so it gets the same process setup as a server.
                Parallelism.limitArenas()
                martlet_ignore_stray_signals()
            }
            if let command = command as? any ClientCommand {
                // Each of these commands makes one call, so more event loops would only slow its start.
                let threads: Int = command is Put || command is Get || command is Del ? 1 : Parallelism.threads
                NIOSingletons.groupLoopCountSuggestion = threads
                NIOSingletons.blockingPoolThreadCountSuggestion = max(2, threads)
                martlet_require_threads(Int32(2 * threads + singleThreads))
                try await command.run(Session(command.globals, invocation))
            } else {
                try command.run()
            }
            // Exit without closing the connections, because the kernel does that faster.
            Glibc.exit(0)
        } catch let error as ClientError {
            Terminal.fail(CommandFailure(error))
        } catch {
            Terminal.fail(error is CancellationError ? CommandFailure(.failed, "context canceled") : error)
        }
    }
}

/// A command that talks to a cluster.
protocol ClientCommand: ParsableCommand, Sendable {
    var globals: Globals { get }
    func run(_ session: Session) async throws
}

extension CommandConfiguration {
    /// Creates a command's configuration from its usage line.
    /// - Parameter form: the command's words and its operands, such as `lease grant SECONDS`.
    init(_ form: String, _ abstract: String, _ discussion: String = "") {
        let words: [Substring] = form.split(separator: " ")
        let name: Substring = words.last { $0.first?.isLowercase == true } ?? ""
        self.init(
            commandName: String(name), abstract: abstract, usage: "martletctl \(form) [FLAGS]", discussion: discussion)
    }
}

extension CommandFailure {
    /// Wraps a client error, and adds advice on what to try next.
    init(_ error: ClientError, _ code: Code = .failed) {
        switch error.code {
        case .configuration: self.init(.arguments, "\(error)")
        case .unauthenticated where error.answer == .authFailed || error.answer == .noPasswordUser:
            self.init(.noConnection, "\(error)\nCheck the user's name and password.")
        case .unauthenticated where error.answer == .userEmpty:
            self.init(code, "\(error)\nName a user: --user NAME:PASSWORD, or --cert and --key.")
        case .unauthenticated:
            self.init(code, "\(error)\nTry again; with --auth-jwt-token, get a new token first.")
        case .timedOut where error.isOldAuthRevision:
            self.init(code, "\(error)\nUsers or roles changed during each try. Try again, or raise --command-timeout.")
        case .timedOut, .unavailable:
            self.init(
                code,
                "\(error)\nCheck --endpoints, its scheme, --cacert, --cert and --key; "
                    + "`endpoint status` works without a quorum.")
        case .noSpace:
            self.init(
                code,
                "\(error)\nIf `alarm list` shows NOSPACE, delete keys and run `compaction`; etcd also needs `defrag` and "
                    + "`alarm disarm`. If it does not, the member's disk is full, or a tenant is at its limit: see "
                    + "`tenant list`. After a restore, run `alarm disarm`.")
        default: self.init(code, "\(error)")
        }
    }
}

struct PrintVersion: ParsableCommand {
    static let configuration: CommandConfiguration = .init(
        "version", "Prints the version of etcdctl that this one stands for.")

    @OptionGroup(visibility: .hidden) var globals: Globals

    func run() { Terminal.printVersion(of: "etcdctl") }
}

struct Completion: ParsableCommand {
    static let configuration: CommandConfiguration = .init(
        "completion SHELL", "Prints a script that completes commands.", "  source <(martletctl completion bash)")

    @OptionGroup(visibility: .hidden) var globals: Globals
    @Argument(help: "bash, zsh or fish.") var shell: String

    func run() throws { try Terminal.printCompletion(of: MartletCtl.self, shell: shell) }
}

struct Options: ParsableCommand {
    static let configuration: CommandConfiguration = .init(
        "options", "Lists the flags that all commands take.",
        "Each is also a variable, such as ETCDCTL_DIAL_TIMEOUT. It must not be given both ways.")

    @OptionGroup var globals: Globals

    func run() { Terminal.print(MartletCtl.helpMessage(for: Self.self)) }
}
