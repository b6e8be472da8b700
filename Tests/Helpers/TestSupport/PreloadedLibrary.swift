import Foundation

/// A few lines of C that a server loads in front of the C library.
package enum PreloadedLibrary {
    /// Compiles them to `path`, or skips the test and returns false.
    package static func compile(_ source: String, to path: String, for purpose: String) async throws -> Bool {
        let compiler = ["/usr/bin/cc", "/usr/bin/clang", "/usr/bin/gcc"].first {
            FileManager.default.isExecutableFile(atPath: $0)
        }
        guard let compiler else {
            Skip.test("\(purpose) (no C compiler)")
            return false
        }
        try source.write(toFile: path + ".c", atomically: true, encoding: .utf8)
        let result = try await Subprocess.run(compiler, ["-shared", "-fPIC", "-O1", "-o", path, path + ".c", "-ldl"])
        if result.status != 0 { Skip.test("\(purpose) (\(compiler): \(result.errorText))") }
        return result.status == 0
    }
}
