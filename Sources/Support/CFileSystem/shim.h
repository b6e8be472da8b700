/* Linux's own calls on file systems, which Swift's Glibc module leaves out. */
#include <sys/prctl.h>
#include <sys/types.h>
#include <sys/uio.h>
#include <sys/vfs.h>

/* fcntl.h declares it only with _GNU_SOURCE, which Swift's Glibc module is built without. */
int fallocate(int descriptor, int mode, off_t offset, off_t length);

ssize_t preadv2(int descriptor, const struct iovec *vectors, int count, off_t offset, int flags);

/* Reads one byte with RWF_NOWAIT, so it fails with EAGAIN if the byte is not in the page cache. */
static inline ssize_t martlet_read_if_cached(int descriptor, off_t offset) {
    enum { no_wait = 8 };
    char byte;
    struct iovec vector = {&byte, 1};
    return preadv2(descriptor, &vector, 1, offset, no_wait);
}

/* Whether a seccomp filter restricts this thread's system calls, or may do so. */
static inline _Bool martlet_has_call_filter(void) { return prctl(PR_GET_SECCOMP) != 0; }

/* The magic number of the file system that holds `path`; 0 after an error. */
static inline unsigned int martlet_file_system_type(const char *path) {
    struct statfs status;
    return statfs(path, &status) == 0 ? (unsigned int)status.f_type : 0;
}
