import Foundation
import TestSupport
import Testing

/// One of our programs, from the build of the tests.
func tool(_ name: String) -> String {
    URL(fileURLWithPath: CommandLine.arguments[0]).deletingLastPathComponent().path + "/" + name
}

func withDirectory(_ body: (String) async throws -> Void) async throws {
    let directory = try PackageFiles.temporaryDirectory("tool")
    defer { try? FileManager.default.removeItem(atPath: directory) }
    try await body(directory)
}

func contents(_ path: String) throws -> Data { try Data(contentsOf: URL(fileURLWithPath: path)) }

func names(in directory: String) throws -> [String] {
    try FileManager.default.contentsOfDirectory(atPath: directory).sorted()
}

extension Subprocess.Result {
    /// The output of a run that must have succeeded.
    @discardableResult func succeeded(sourceLocation: SourceLocation = #_sourceLocation) throws -> String {
        try #require(status == 0 && !signalled, "\(errorText)", sourceLocation: sourceLocation)
        return text
    }
}

func eventually(_ condition: () async throws -> Bool, sourceLocation: SourceLocation = #_sourceLocation) async throws {
    let holds = try await becomesTrue(condition)
    try #require(holds, sourceLocation: sourceLocation)
}
