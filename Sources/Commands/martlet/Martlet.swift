internal import Base
internal import FoundationEssentials
internal import Glibc
internal import Logging
internal import MartletPlatformLinux
internal import MartletServerCore

/// The entry point of the `martlet` binary. It reads the settings, sets up logging, and then runs a member or a proxy.
@main enum Martlet {
    static func main() async {
        ProcessSetup.apply()
        let arguments = Array(CommandLine.arguments.dropFirst())
        if let role = arguments.first.flatMap(ProxyFlags.Role.init) {
            ProcessSetup.requireThreads(pools: 1)
            await ProxyProcess.run(role, arguments.dropFirst())
        }
        switch read(arguments) {
        case .success(.help):
            print(HelpText.help, terminator: "")
        case .success(.version):
            print(HelpText.version(swift: Version.swift, platform: Version.platform), terminator: "")
        case .success(.serve(var configuration, var notes)):
            if let former = formerDirectory(for: configuration) {
                configuration.dataDirectory = former
                notes.append(
                    .init(
                        isWarning: true, message: "using the data of an earlier image; set --data-dir to its directory",
                        fields: ["data-dir": former]))
            }
            // The three pools are the event loops, the threads for range reads, and the threads that hash passwords.
            ProcessSetup.requireThreads(pools: 3)
            await serve(configuration, notes)
        case .failure(let refusal):
            refuse(refusal)
        }
    }

    private static func read(_ arguments: [String]) -> Result<ConfigurationReader.Result, Refusal> {
        let environment = ProcessInfo.processInfo.environment.map { (name: $0.key, value: $0.value) }
        return Result { () throws(Refusal) in
            try ConfigurationReader.read(
                arguments: arguments, environment: environment, readFile: ConfigurationFile.read)
        }
    }

    /// Returns the directory in which an earlier container image kept the member's data, if the configured directory is
    /// relative and does not exist. There are two candidates:
    ///
    /// - The same path under `/`, used by those etcd images that have no working directory.
    /// - The path in `MARTLET_FORMER_DATA_DIR`, used by Martlet's image of commit 24c0f6e.
    private static func formerDirectory(for configuration: ServerConfiguration) -> String? {
        let usual: String = configuration.resolvedDataDirectory
        guard let former = ProcessInfo.processInfo.environment["MARTLET_FORMER_DATA_DIR"], !usual.hasPrefix("/"),
            access(usual, F_OK) != 0
        else { return nil }
        return (["/" + usual] + (configuration.dataDirectory.isEmpty ? [former] : []))
            .first { access($0 + "/member/wal", F_OK) == 0 }
    }

    private static func serve(_ configuration: ServerConfiguration, _ notes: [ConfigurationReader.Note]) async {
        let writer: LogFileWriter
        do throws(ValueError) {
            writer = try LogFileWriter(
                names: configuration.logOutputs,
                rotation: configuration.enableLogRotation ? LogRotation(configuration.logRotation) : nil,
                queue: .process)
        } catch {
            refuse(.invalid(error.description))
        }
        let threshold = LogThreshold(
            configuration.logsDebug ? .debug : ZapLogHandler.level(named: configuration.logLevel))
        let handler = ZapLogHandler(
            writer: writer, format: configuration.logFormat == "console" ? .console : .json, threshold: threshold)
        LoggingSystem.bootstrap { _ in handler }
        let logger = Logger(label: "martlet")
        for note in notes {
            let fields = note.fields.mapValues { Logger.MetadataValue.string($0) }
            logger.log(level: note.isWarning ? .warning : .info, "\(note.message)", metadata: fields)
        }
        let arguments = ConfigurationReader.loggable(CommandLine.arguments)
        logger.info("Running: ", metadata: ["args": .array(arguments.map { .string($0) })])
        var audit: AuditLog?
        do throws(ValueError) {
            if !configuration.auditLogPath.isEmpty {
                audit = try AuditLog(
                    path: configuration.auditLogPath,
                    rotation: configuration.enableLogRotation ? LogRotation(configuration.logRotation) : nil,
                    logger: logger)
            }
        } catch {
            refuse(.invalid(error.description))
        }
        await ServerProcess(configuration: configuration, threshold: threshold, logger: logger, audit: audit).run()
    }

    /// Reports why the process cannot start, and exits.
    private static func refuse(_ refusal: Refusal) -> Never {
        let logger = Logger(label: "martlet") { _ in
            ZapLogHandler(
                writer: LogFileWriter(outputs: [.errors]), format: .json, threshold: LogThreshold(.info))
        }
        switch refusal {
        case .usage(let reason):
            OutputFile.errors.write("\(reason)\n\(HelpText.usage)")
        case .invalid(let reason):
            logger.warning("failed to verify flags", metadata: ["error": .string(reason)])
        case .fatal(let message, let fields):
            logger.critical("\(message)", metadata: fields.mapValues { .string($0) })
        }
        exit(refusal.exitCode)
    }
}
