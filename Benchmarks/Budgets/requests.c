/* Counts a process's allocations, their bytes and the bytes that libc copies for it, in the file that MARTLET_COUNTS
 * names; preloaded by `requests`. */
#include <fcntl.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

extern void *__libc_malloc(size_t size);
extern void *__libc_calloc(size_t count, size_t size);
extern void *__libc_realloc(void *block, size_t size);
extern void *__memmove_chk(void *target, const void *source, size_t size, size_t room);

static atomic_ulong before_start[3];
static atomic_ulong *counts = before_start;

__attribute__((constructor)) static void start(void) {
    int file = open(getenv("MARTLET_COUNTS"), O_RDWR);
    counts = mmap(NULL, sizeof before_start, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (counts == MAP_FAILED) abort();
    close(file);
}

static void note(size_t size) {
    atomic_fetch_add_explicit(&counts[0], 1, memory_order_relaxed);
    atomic_fetch_add_explicit(&counts[1], size, memory_order_relaxed);
}

void *malloc(size_t size) {
    note(size);
    return __libc_malloc(size);
}

void *calloc(size_t count, size_t size) {
    note(count * size);
    return __libc_calloc(count, size);
}

void *realloc(void *block, size_t size) {
    note(size);
    return __libc_realloc(block, size);
}

void *memmove(void *target, const void *source, size_t size) {
    atomic_fetch_add_explicit(&counts[2], size, memory_order_relaxed);
    /* The compiler would turn a check that it can prove back into a call of this function. */
    volatile size_t room = size;
    return __memmove_chk(target, source, size, room);
}

void *memcpy(void *target, const void *source, size_t size) { return memmove(target, source, size); }
