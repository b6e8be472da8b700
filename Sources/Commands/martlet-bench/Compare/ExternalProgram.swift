internal import Foundation
internal import Subprocess
internal import SystemPackage

/// Runs other programs to their end. Each runs in its own process group, as the members do, and inherits the standard
/// streams that are not redirected.
enum ExternalProgram {
    private static var options: PlatformOptions {
        var options = PlatformOptions()
        options.processGroupID = 0
        return options
    }

    /// Runs a program from the `PATH`, and throws unless it exits with status 0.
    /// - Parameters:
    ///   - input: the file that the program reads as its standard input.
    ///   - output: an existing file to which the program writes its standard output.
    static func check(_ command: [String], input: URL? = nil, output: URL? = nil) async throws {
        let source: FileDescriptor? = try input.map { try FileDescriptor.open(FilePath($0.path), .readOnly) }
        defer { try? source?.close() }
        let target: FileDescriptor? = try output.map { try FileDescriptor.open(FilePath($0.path), .writeOnly) }
        defer { try? target?.close() }
        let result = try await Subprocess.run(
            .path("/usr/bin/env"), arguments: Arguments(command), platformOptions: options,
            input: .fileDescriptor(source ?? .standardInput, closeAfterSpawningProcess: false),
            output: .fileDescriptor(target ?? .standardOutput, closeAfterSpawningProcess: false),
            error: .string(limit: .max))
        guard result.terminationStatus.isSuccess else {
            throw LoadFailure(description: "\(command[0]) has failed: \(result.standardError.suffix(500))")
        }
    }

    /// Runs the program at `path`, and returns its standard output, whatever its exit status is.
    static func output(of path: String, _ arguments: [String]) async throws -> String {
        let result = try await Subprocess.run(
            .path(FilePath(path)), arguments: Arguments(arguments), platformOptions: options,
            input: .currentStandardInput, output: .string(limit: .max), error: .currentStandardError)
        return result.standardOutput
    }
}
