/* Confines a static program's lookups to the two services that are part of glibc itself. For any other service in the
 * host's nsswitch.conf, glibc loads the host's module and with it a second C library, which kills the process. */
#include <nss.h>
#include <stdio.h>
#include <stdlib.h>

static void confine(const char *database, const char *services) {
    /* The call also stops glibc from asking nscd, and from reading nsswitch.conf again when it changes. */
    if (__nss_configure_lookup(database, services) == 0) return;
    fprintf(stderr, "cannot configure the lookup of %s\n", database);
    exit(1);
}

__attribute__((constructor)) static void confine_lookups(void) {
    confine("hosts", "files dns");
    confine("services", "files");
    confine("passwd", "files");
    confine("group", "files");
    /* Without `multi on` in /etc/host.conf, glibc takes only the first line of /etc/hosts for a name, and Go all. */
    setenv("RESOLV_MULTI", "on", 0);
}
