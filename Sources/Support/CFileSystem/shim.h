/* Linux's own calls on file systems, which Swift's Glibc module leaves out. */
#include <sys/types.h>
#include <sys/vfs.h>

/* fcntl.h declares it only with _GNU_SOURCE, which Swift's Glibc module is built without. */
int fallocate(int descriptor, int mode, off_t offset, off_t length);

/* The magic number of the file system that holds `path`; 0 after an error. */
static inline unsigned int martlet_file_system_type(const char *path) {
    struct statfs status;
    return statfs(path, &status) == 0 ? (unsigned int)status.f_type : 0;
}
