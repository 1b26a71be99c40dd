/* Emulates a dead first name server: each lookup of a name under .test takes $LOOKUP_DELAY_SECONDS, and gives 127.0.0.1. */
#include "real.h"
#include <netdb.h>
#include <string.h>

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
    const char *suffix = name ? strrchr(name, '.') : NULL;
    if (suffix && strcmp(suffix, ".test") == 0) {
        struct timespec left = {atol(getenv("LOOKUP_DELAY_SECONDS")), 0};
        while (clock_nanosleep(CLOCK_MONOTONIC, 0, &left, &left) == EINTR) {}
        name = "127.0.0.1";
    }
    return REAL(getaddrinfo)(name, service, hints, found);
}
