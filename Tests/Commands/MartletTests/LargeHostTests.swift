import Foundation
import TestSupport
import Testing

/// A server on a host that seems to have 64 processors.
@Suite(.needsOwnProcess) struct LargeHostTests {
    private static let source = """
        #define _GNU_SOURCE
        #include <dlfcn.h>
        #include <errno.h>
        #include <stdio.h>
        #include <string.h>
        #include <unistd.h>
        #define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))
        long sysconf(int name) { return name == _SC_NPROCESSORS_ONLN ? 64 : REAL(sysconf)(name); }
        int open(const char *path, int flags, int mode) {
            if (!strstr(path, "/proc/self/status") && !strstr(path, "cgroup")) return REAL(open)(path, flags, mode);
            errno = ENOENT;
            return -1;
        }
        int mallopt(int option, int value) {
            if (option == -8) fprintf(stderr, "arenas: %d.\\n", value);
            return REAL(mallopt)(option, value);
        }
        """

    @Test(
        arguments: [("GOMAXPROCS", "", 8, 4), ("GOMAXPROCS", "24", 24, 12), ("MALLOC_ARENA_MAX", "2", 8, nil)]
            as [(String, String, Int, Int?)])
    func threadsAndArenasAreBounded(variable: String, value: String, loops: Int, arenas: Int?) async throws {
        let directory = try PackageFiles.temporaryDirectory("large-host")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        guard let program = Programs.martlet(for: "large hosts"),
            try await PreloadedLibrary.compile(Self.source, to: directory + "/host.so", for: "large hosts")
        else { return }
        let server = try await TestServer.start(
            program,
            .init(
                dataDirectory: directory + "/m", environment: ["LD_PRELOAD": directory + "/host.so", variable: value]))
        let threads = try FileManager.default.contentsOfDirectory(atPath: "/proc/\(server.pid)/task")
            .compactMap { try? String(contentsOfFile: "/proc/\(server.pid)/task/\($0)/comm", encoding: .utf8) }
        await server.crash()
        #expect(threads.count { $0.hasPrefix("NIO-ELT") } == loops, "\(threads)")
        #expect(threads.count <= 3 * loops + 20, "\(threads)")
        #expect(server.log.firstMatch(of: /arenas: (\d+)\./).flatMap { Int($0.1) } == arenas)
    }
}
