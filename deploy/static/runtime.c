/* Lets the Swift runtime and glibc work in a root without /proc, and in old container runtimes. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdarg.h>
#include <stddef.h>

__attribute__((swiftcall)) void _swift_stdlib_overrideUnsafeArgvArgc(char **arguments, int count);

/* The runtime finds the arguments by /proc/self/maps, and else has none: the server would ignore its flags. glibc
 * passes them to each constructor. */
__attribute__((constructor)) static void pass_arguments(int count, char **arguments) {
    _swift_stdlib_overrideUnsafeArgvArgc(arguments, count);
}

void martlet_report_crashes(void);

__attribute__((constructor)) static void catch_crashes(void) { martlet_report_crashes(); }

/* Replaces the search for swift-backtrace, which aborts without /proc. */
char *__wrap_swift_copyAuxiliaryExecutablePath(const char *name) {
    (void)name;
    return NULL;
}

/* glibc starts threads with clone3, and takes clone only after ENOSYS. The seccomp profile of Docker before 20.10.10
 * answers EPERM. */
int __wrap___clone3(void) {
    errno = ENOSYS;
    return -1;
}

int __real_open(const char *path, int flags, ...);

/* When work waits, libdispatch reads /proc/TID/stat of its workers, and traps if `open` returns -1: without /proc, and
 * in a process that has used up its descriptors. It tolerates a failed read, and then counts the worker as blocked. So
 * this one call gets a descriptor that cannot be read. */
int __wrap_open(const char *path, int flags, ...) {
    va_list rest;
    va_start(rest, flags);
    mode_t mode = (flags & O_CREAT) || (flags & O_TMPFILE) == O_TMPFILE ? va_arg(rest, mode_t) : 0;
    va_end(rest);
    int descriptor = __real_open(path, flags, mode);
    if (descriptor != -1 || flags != (O_RDONLY | O_NONBLOCK)) return descriptor;
    return fnmatch("/proc/[1-9]*/stat", path, FNM_PATHNAME) == 0 ? INT_MAX : -1;
}
