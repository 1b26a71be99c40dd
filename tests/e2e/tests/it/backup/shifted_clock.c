/* Moves a process's wall clock by $CLOCK_AHEAD_DAYS. */
#include "real.h"

int clock_gettime(clockid_t clock, struct timespec *now) {
    int result = REAL(clock_gettime)(clock, now);
    if (clock == CLOCK_REALTIME) now->tv_sec += 86400 * atol(getenv("CLOCK_AHEAD_DAYS"));
    return result;
}
