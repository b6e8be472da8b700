#include <sys/types.h>
#include <netinet/in.h>
#include <arpa/nameser.h>
#include <netdb.h>
#include <resolv.h>

/* The calling thread's settings, as its last lookup has read them. `_res` is a macro, which Swift does not import. */
static inline res_state martlet_resolver_state(void) { return &_res; }

/* One of its search domains; NULL behind the last. */
static inline const char *martlet_search_domain(int index) { return index < MAXDNSRCH ? _res.dnsrch[index] : 0; }
