internal import Foundation

/// A call that another process makes: curl at the JSON gateway, or the server's command line tool.
struct ToolCall: Sendable {
    struct Usage {
        var processorSeconds: Double = 0
        var peakBytes: Int = 0
    }

    private enum Kind {
        case json(path: String)
        case command(arguments: String)
    }

    private let kind: Kind
    private let input: String
    /// The minimum size of the call's output. A shorter output shows that the work was not done.
    private let leastOutputBytes: Int

    /// Returns a call of the JSON gateway.
    /// - Parameter path: the part of the URL after `/v3/`.
    static func json(_ path: String, _ body: String, leastOutputBytes: Int = 0) -> ToolCall {
        ToolCall(kind: .json(path: path), input: body, leastOutputBytes: leastOutputBytes)
    }

    /// Returns a call of the command line tool.
    /// - Parameter arguments: the tool's arguments, separated by spaces.
    static func command(_ arguments: String, input: String = "", leastOutputBytes: Int = 0) -> ToolCall {
        ToolCall(kind: .command(arguments: arguments), input: input, leastOutputBytes: leastOutputBytes)
    }

    /// Runs the call in a child process, and returns the resources that the process used.
    /// - Parameters:
    ///   - limit: how long a command may wait for the member.
    ///   - directory: the directory for the files with the input, the output and the measurement.
    func run(tool: String, port: Int, limit: Duration, in directory: URL) async throws -> Usage {
        let inputFile: URL = directory.appending(path: "input")
        let outputFile: URL = directory.appending(path: "output")
        let usageFile: URL = directory.appending(path: "usage")
        try Data(input.utf8).write(to: inputFile)
        try Data().write(to: outputFile)
        let url: String = "http://127.0.0.1:\(port)"
        let command: [String] =
            switch kind {
            case .json(let path):
                ["curl", "-sS", "--fail", "--noproxy", "*", "--data-binary", "@-", "\(url)/v3/\(path)"]
            case .command(let arguments):
                [tool, "--endpoints=\(url)", "--command-timeout=\(limit.components.seconds)s"]
                    + arguments.split(separator: " ").map(String.init)
            }
        try await ExternalProgram.check(
            ["time", "--format=%U %S %M", "--output=\(usageFile.path)"] + command,
            input: inputFile, output: outputFile)
        let outputBytes: Int = try Data(contentsOf: outputFile).count
        guard outputBytes >= leastOutputBytes else {
            throw LoadFailure(description: "\(kind) has printed only \(outputBytes) bytes")
        }
        let report: String = try String(contentsOf: usageFile, encoding: .utf8)
        let figures: [Double] = report.split(whereSeparator: \.isWhitespace).compactMap { Double($0) }
        guard figures.count == 3 else { throw LoadFailure(description: "time has reported \"\(report)\"") }
        return Usage(processorSeconds: figures[0] + figures[1], peakBytes: Int(figures[2]) << 10)
    }
}
