/* Shows ThreadSanitizer the contended paths of Swift's Mutex. They are in the uninstrumented standard library, so every
 * access under a contended lock would count as a race. Linked into a program, these take the library's place. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <sanitizer/tsan_interface.h>
#include <stdbool.h>
#include <stdint.h>

#define LOCK "$s15Synchronization12_MutexHandleV9_lockSlowyys6UInt32VF"
#define TRY_LOCK "$s15Synchronization12_MutexHandleV12_tryLockSlowSbyF"
#define UNLOCK "$s15Synchronization12_MutexHandleV11_unlockSlowyyF"
#define METHOD __attribute__((swiftcall))
#define SELF void *self __attribute__((swift_context))
#define ORIGINAL(function, name) ((__typeof__(&function))dlsym(RTLD_NEXT, name))

METHOD void lock(uint32_t thread, SELF) __asm__(LOCK);
METHOD bool try_lock(SELF) __asm__(TRY_LOCK);
METHOD void unlock(SELF) __asm__(UNLOCK);

METHOD void lock(uint32_t thread, SELF) {
    ORIGINAL(lock, LOCK)(thread, self);
    __tsan_acquire(self);
}

METHOD bool try_lock(SELF) {
    bool has_lock = ORIGINAL(try_lock, TRY_LOCK)(self);
    if (has_lock) __tsan_acquire(self);
    return has_lock;
}

METHOD void unlock(SELF) {
    __tsan_release(self);
    ORIGINAL(unlock, UNLOCK)(self);
}
