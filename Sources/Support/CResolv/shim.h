#include <sys/types.h>
#include <netinet/in.h>
#include <arpa/nameser.h>
#include <netdb.h>
#include <resolv.h>

/* The calling thread's settings, as its last lookup has read them. `_res` is a macro, which Swift does not import. */
static inline res_state martlet_resolver_state(void) { return &_res; }

/* One of its search domains; NULL behind the last. */
static inline const char *martlet_search_domain(int index) { return index < MAXDNSRCH ? _res.dnsrch[index] : 0; }

/* glibc has these in an enum and musl as macros, which Swift imports with different types. */
static const int martlet_stream_socket = SOCK_STREAM, martlet_datagram_socket = SOCK_DGRAM;
static const int martlet_close_on_exec = SOCK_CLOEXEC;
