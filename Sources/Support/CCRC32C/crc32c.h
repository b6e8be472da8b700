/* The processor's instructions for CRC-32C, which Swift cannot name: SSE4.2 on x86-64, and on arm64 the CRC32 extension.
   The CRC is the bare register, without the initial value and the final xor. */

#include <stddef.h>
#include <stdint.h>

#if defined(__x86_64__)

/* The bytes of a lane. The factors in martlet_crc32c_lanes depend on it. */
enum { MARTLET_CRC32C_LANE = 256 };

/* The compiler's runtime fills in the processor's features once, before main. */
static inline int martlet_crc32c_is_available(void) { return __builtin_cpu_supports("sse4.2") != 0; }

/* The register as it is so many zero bytes later. `factor` is x^(8 * bytes - 33) modulo the polynomial, reflected. */
__attribute__((target("sse4.2,pclmul")))
static inline uint64_t martlet_crc32c_shift(uint64_t crc, uint32_t factor) {
    typedef long long pair __attribute__((vector_size(16)));
    pair product = __builtin_ia32_pclmulqdq128((pair){(long long)crc, 0}, (pair){factor, 0}, 0);
    return __builtin_ia32_crc32di(0, (uint64_t)product[0]);
}

/* The instruction takes three cycles, and one can begin in each, so three lanes go three times as fast as one. See
   Gopal and others, "Fast CRC Computation for iSCSI Polynomial Using CRC32 Instruction", Intel, 2011. */
__attribute__((target("sse4.2,pclmul")))
static inline uint64_t martlet_crc32c_lanes(uint64_t crc, const unsigned char *next, size_t blocks) {
    for (; blocks > 0; blocks--, next += 3 * MARTLET_CRC32C_LANE) {
        uint64_t second = 0, third = 0;
        for (size_t line = 0; line < MARTLET_CRC32C_LANE; line += 64) {
            /* The processor's own prefetching ends at each page. A prefetch beyond the bytes cannot fault. */
            for (size_t ahead = 0; ahead < 3 * 64; ahead += 64)
                __builtin_prefetch((const void *)((uintptr_t)next + 3072 + 3 * line + ahead));
            for (size_t offset = line; offset < line + 64; offset += 8) {
                uint64_t words[3];
                for (size_t lane = 0; lane < 3; lane++)
                    __builtin_memcpy(&words[lane], next + lane * MARTLET_CRC32C_LANE + offset, 8);
                crc = __builtin_ia32_crc32di(crc, words[0]);
                second = __builtin_ia32_crc32di(second, words[1]);
                third = __builtin_ia32_crc32di(third, words[2]);
            }
        }
        crc = martlet_crc32c_shift(crc, 0xdd7e3b0c) ^ martlet_crc32c_shift(second, 0xb9e02b86) ^ third;
    }
    return crc;
}

__attribute__((target("sse4.2")))
static inline uint32_t martlet_crc32c(uint32_t crc, const void *bytes, size_t count) {
    const unsigned char *next = (const unsigned char *)bytes;
    uint64_t wide = crc;
    if (count >= 3 * MARTLET_CRC32C_LANE && __builtin_cpu_supports("pclmul")) {
        size_t blocks = count / (3 * MARTLET_CRC32C_LANE);
        wide = martlet_crc32c_lanes(wide, next, blocks);
        next += blocks * 3 * MARTLET_CRC32C_LANE;
        count -= blocks * 3 * MARTLET_CRC32C_LANE;
    }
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
