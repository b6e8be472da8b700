import Foundation

/// A file system in memory that a test can fill. Mounting it needs root.
package struct SmallFileSystem {
    /// Room for a few segments of a log.
    private static let bytes = 300 << 20

    package let directory: String
    private var filler: String { directory + "/filler" }

    /// Runs `body` with a new file system, or skips the test.
    package static func with(for purpose: String, _ body: (SmallFileSystem) async throws -> Void) async throws {
        let directory = try PackageFiles.temporaryDirectory("full")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let mount = try await Subprocess.run("/bin/mount", ["-t", "tmpfs", "-o", "size=\(bytes)", "tmpfs", directory])
        guard mount.status == 0 else { return Skip.test("\(purpose) (\(mount.errorText))") }
        do {
            try await body(SmallFileSystem(directory: directory))
        } catch {
            _ = try await Subprocess.run("/bin/umount", ["--lazy", directory])
            throw error
        }
        guard try await Subprocess.run("/bin/umount", ["--lazy", directory]).status == 0 else {
            throw CocoaError(.fileWriteUnknown)
        }
    }

    /// Writes until there is no space.
    package func fill() throws {
        guard let file = fopen(filler, "a") else { throw CocoaError(.fileWriteUnknown) }
        defer { fclose(file) }
        setvbuf(file, nil, _IONBF, 0)
        for size in [1 << 20, 4096] {
            let block = [UInt8](repeating: 1, count: size)
            while fwrite(block, 1, size, file) == size {}
        }
    }

    /// Frees the space that ``fill()`` has taken.
    package func free() throws { try FileManager.default.removeItem(atPath: filler) }
}
