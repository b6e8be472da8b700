internal import Foundation

extension Process {
    /// Runs a program from the `PATH`, and throws unless it exits with status 0.
    static func check(_ command: [String], input: FileHandle? = nil, output: FileHandle? = nil) throws {
        let process = Process()
        let errors = Pipe()
        process.executableURL = URL(filePath: "/usr/bin/env")
        process.arguments = command
        if let input { process.standardInput = input }
        if let output { process.standardOutput = output }
        process.standardError = errors
        try process.run()
        let text: String = String(decoding: try errors.fileHandleForReading.readToEnd() ?? Data(), as: UTF8.self)
        while process.isRunning { usleep(1000) }
        guard process.terminationStatus == 0 else {
            throw LoadFailure(description: "\(command[0]) has failed: \(text.suffix(500))")
        }
    }
}
