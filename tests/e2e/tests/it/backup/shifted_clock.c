/* Moves a process's wall clock by $CLOCK_AHEAD_SECONDS, until the file $CLOCK_CORRECTED exists. */
#include "real.h"

int clock_gettime(clockid_t clock, struct timespec *now) {
    int result = REAL(clock_gettime)(clock, now), error = errno;
    if (clock == CLOCK_REALTIME && access(getenv("CLOCK_CORRECTED"), F_OK)) now->tv_sec += atol(getenv("CLOCK_AHEAD_SECONDS"));
    errno = error;
    return result;
}
