/* The processor's instructions for CRC-32C, which Swift cannot name: SSE4.2 on x86-64, and on arm64 the CRC32 extension.
   The CRC is the bare register, without the initial value and the final xor. */

#include <stddef.h>
#include <stdint.h>

#if defined(__x86_64__)

/* The compiler's runtime fills in the processor's features once, before main. */
static inline int martlet_crc32c_is_available(void) { return __builtin_cpu_supports("sse4.2") != 0; }

__attribute__((target("sse4.2")))
static inline uint32_t martlet_crc32c(uint32_t crc, const void *bytes, size_t count) {
    const unsigned char *next = (const unsigned char *)bytes;
    uint64_t wide = crc;
    for (; count >= 8; count -= 8, next += 8) {
        uint64_t word;
        __builtin_memcpy(&word, next, 8);
        wide = __builtin_ia32_crc32di(wide, word);
    }
    crc = (uint32_t)wide;
    for (; count > 0; count--, next++) crc = __builtin_ia32_crc32qi(crc, *next);
    return crc;
}

#elif defined(__aarch64__) && defined(__linux__) && !defined(__AARCH64EB__)

unsigned long getauxval(unsigned long);

/* The bit HWCAP_CRC32 of AT_HWCAP, which the C library keeps in a variable. */
static inline int martlet_crc32c_is_available(void) { return (getauxval(16) & (1 << 7)) != 0; }

__attribute__((target("crc")))
static inline uint32_t martlet_crc32c(uint32_t crc, const void *bytes, size_t count) {
    const unsigned char *next = (const unsigned char *)bytes;
    for (; count >= 8; count -= 8, next += 8) {
        uint64_t word;
        __builtin_memcpy(&word, next, 8);
        crc = __builtin_arm_crc32cd(crc, word);
    }
    for (; count > 0; count--, next++) crc = __builtin_arm_crc32cb(crc, *next);
    return crc;
}

#else

static inline int martlet_crc32c_is_available(void) { return 0; }

/* Never called: the caller has to check that the instructions are available. */
static inline uint32_t martlet_crc32c(uint32_t crc, const void *bytes, size_t count) {
    (void)bytes;
    (void)count;
    return crc;
}

#endif
