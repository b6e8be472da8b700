import Foundation
import TestSupport

/// Makes the syncs of a server wait while a file exists, as a disk does that answers no more: a library of a few lines,
/// compiled for the test. If the file is not empty, each sync waits for one millisecond for each of its bytes.
struct DiskStall {
    private static let source = """
        #define _GNU_SOURCE
        #include <dlfcn.h>
        #include <stdlib.h>
        #include <sys/stat.h>
        #include <unistd.h>

        static void wait_while_stalled(void) {
            const char *path = getenv("MARTLET_STALL_FILE");
            struct stat file;
            while (path && stat(path, &file) == 0) {
                usleep(file.st_size ? file.st_size * 1000 : 5000);
                if (file.st_size) return;
            }
        }
        int fdatasync(int fd) {
            int (*next)(int) = (int (*)(int))dlsym(RTLD_NEXT, "fdatasync");
            wait_while_stalled();
            return next(fd);
        }
        int fsync(int fd) {
            int (*next)(int) = (int (*)(int))dlsym(RTLD_NEXT, "fsync");
            wait_while_stalled();
            return next(fd);
        }
        """

    private let library: String

    /// Compiles the library into `directory`, or says that it cannot and returns nil.
    static func make(in directory: String, for purpose: String) async throws -> DiskStall? {
        let library = directory + "/stall.so"
        return try await PreloadedLibrary.compile(source, to: library, for: purpose) ? DiskStall(library: library) : nil
    }

    /// What a server needs in its environment.
    func environment(_ options: TestServer.Options) -> [String: String] {
        ["LD_PRELOAD": library, "MARTLET_STALL_FILE": Self.file(options)]
    }

    /// - Parameter milliseconds: that each sync takes; 0 for no end.
    func begin(_ options: TestServer.Options, milliseconds: Int = 0) {
        let made = FileManager.default.createFile(atPath: Self.file(options), contents: Data(count: milliseconds))
        precondition(made, "cannot make \(Self.file(options))")
    }
    func end(_ options: TestServer.Options) { try? FileManager.default.removeItem(atPath: Self.file(options)) }

    private static func file(_ options: TestServer.Options) -> String { options.dataDirectory + ".stalled" }
}
