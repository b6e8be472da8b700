/// Gives real processes the strictest rules of NFS, SMB and FUSE on this machine's disk: see
/// docs/internals/file-systems.md. A process sees only its own open files.
package enum RemoteFileRules {
    /// The variable that names a part of the paths whose renames fail, after they have removed their target.
    package static let failingRenames: String = "MARTLET_FAILING_RENAMES"

    /// What the processes need in their environment; nil, with a line that says so, without a compiler.
    package static func environment(in directory: String) async throws -> [String: String]? {
        let library: String = directory + "/remote-rules.so"
        guard try await PreloadedLibrary.compile(source, to: library, for: "rules of NFS and SMB") else { return nil }
        return ["LD_PRELOAD": library]
    }

    private static let source: String = #"""
        #define _GNU_SOURCE
        #include <dlfcn.h>
        #include <errno.h>
        #include <fcntl.h>
        #include <limits.h>
        #include <stdio.h>
        #include <stdlib.h>
        #include <string.h>
        #include <sys/file.h>
        #include <sys/stat.h>
        #include <sys/vfs.h>
        #include <unistd.h>
        #define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))
        enum { FILES = 256 };
        static _Atomic ino_t locked[FILES];

        static int fail(int number) { errno = number; return -1; }
        static ino_t inode(int file) { struct stat s; return fstat(file, &s) == 0 ? s.st_ino : 0; }

        /* A removed file counts for its directory, since the kernel appends " (deleted)" to its path. */
        static int is_at(const char *name, const char *path) {
            size_t length = strlen(path);
            return name && strncmp(name, path, length) == 0 && strchr("/\n", name[length]);
        }

        /* Whether the file at this path, or one below it, is open or mapped. */
        static int is_busy(const char *given) {
            char path[PATH_MAX], line[PATH_MAX], link[32];
            if (!realpath(given, path)) return 0;
            for (int file = 0; file < FILES; file++) {
                snprintf(link, sizeof link, "/proc/self/fd/%d", file);
                ssize_t length = readlink(link, line, sizeof line - 1);
                line[length > 0 ? length : 0] = 0;
                if (is_at(line, path)) return 1;
            }
            FILE *maps = fopen("/proc/self/maps", "re");
            int found = 0;
            while (!found && fgets(line, sizeof line, maps)) found = is_at(strchr(line, '/'), path);
            fclose(maps);
            return found;
        }

        static int is_busy_directory(const char *path) {
            struct stat s;
            return lstat(path, &s) == 0 && S_ISDIR(s.st_mode) && is_busy(path);
        }

        int rename(const char *from, const char *to) {
            const char *failing = getenv("\#(failingRenames)");
            if (!is_busy(to) && !is_busy_directory(from) && !(failing && strstr(from, failing))) {
                return REAL(rename)(from, to);
            }
            REAL(remove)(to);
            return fail(EACCES);
        }

        int remove(const char *path) { return is_busy_directory(path) ? fail(ENOTEMPTY) : REAL(remove)(path); }

        int flock(int file, int how) {
            if ((how & LOCK_EX) && (fcntl(file, F_GETFL) & O_ACCMODE) == O_RDONLY) return fail(EBADF);
            if (REAL(flock)(file, how) != 0) return fail(errno == EAGAIN ? EACCES : errno);
            if (file < FILES) locked[file] = how & LOCK_EX ? inode(file) : 0;
            return 0;
        }

        ssize_t pread(int file, void *bytes, size_t count, off_t offset) {
            ino_t own = inode(file);
            for (int other = 0; other < FILES; other++) {
                if (own && other != file && locked[other] == own) return fail(EACCES);
            }
            return REAL(pread)(file, bytes, count, offset);
        }

        int fallocate(int file, int mode, off_t offset, off_t length) { return fail(EOPNOTSUPP); }
        /* glibc would write to each block, for minutes. */
        int posix_fallocate(int file, off_t offset, off_t length) { return ETIMEDOUT; }

        int statfs(const char *path, struct statfs *status) {
            int result = REAL(statfs)(path, status);
            status->f_type = 0xfe534d42;
            return result;
        }
        """#
}
