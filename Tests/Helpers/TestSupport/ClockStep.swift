import Foundation

/// Sets the wall clock of one process ahead, by the seconds that a symbolic link names.
package struct ClockStep {
    private static let source = """
        #define _GNU_SOURCE
        #include <dlfcn.h>
        #include <stdlib.h>
        #include <sys/time.h>
        #include <time.h>
        #include <unistd.h>

        int clock_gettime(clockid_t clock, struct timespec *now) {
            static int (*next)(clockid_t, struct timespec *);
            if (!next) next = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
            int result = next(clock, now);
            if (clock != CLOCK_REALTIME) return result;
            char seconds[32] = {0};
            const char *path = getenv("MARTLET_CLOCK_LINK");
            if (path && readlink(path, seconds, sizeof seconds - 1) > 0) now->tv_sec += atol(seconds);
            return result;
        }
        int gettimeofday(struct timeval *now, void *zone) {
            struct timespec exact;
            int result = clock_gettime(CLOCK_REALTIME, &exact);
            *now = (struct timeval){exact.tv_sec, exact.tv_nsec / 1000};
            return result;
        }
        time_t time(time_t *seconds) {
            struct timespec exact;
            clock_gettime(CLOCK_REALTIME, &exact);
            return seconds ? *seconds = exact.tv_sec : exact.tv_sec;
        }
        """

    private let library: String

    /// Compiles the library into `directory`, or says that it cannot and returns nil.
    package static func make(in directory: String, for purpose: String) async throws -> ClockStep? {
        let library = directory + "/clock.so"
        return try await PreloadedLibrary.compile(source, to: library, for: purpose) ? ClockStep(library: library) : nil
    }

    /// For a process whose clock `set(_:ahead:)` moves under that name.
    package func environment(_ name: String) -> [String: String] {
        ["LD_PRELOAD": library, "MARTLET_CLOCK_LINK": name + ".clock"]
    }

    package func set(_ name: String, ahead seconds: Int) throws {
        try FileManager.default.createSymbolicLink(atPath: name + ".next", withDestinationPath: "\(seconds)")
        guard rename(name + ".next", name + ".clock") == 0 else { throw CocoaError(.fileWriteUnknown) }
    }

    /// Before the server starts.
    package func install(in options: inout TestServer.Options) {
        options.environment.merge(environment(options.dataDirectory)) { $0 + " " + $1 }
    }

    package func set(_ options: TestServer.Options, ahead seconds: Int) throws {
        try set(options.dataDirectory, ahead: seconds)
    }
}
