/* Preloaded into a server: its clock is 30 s late, and its syncs are slow or hang while the
 * files exist that SLOW_FILE and HANG_FILE name. */
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int fdatasync(int fd) {
    if (access(getenv("SLOW_FILE"), F_OK) == 0) usleep(600000);
    while (access(getenv("HANG_FILE"), F_OK) == 0) usleep(50000);
    return syscall(SYS_fdatasync, fd);
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    int result = syscall(SYS_clock_gettime, clock, now);
    if (result == 0 && clock == CLOCK_REALTIME) now->tv_sec -= 30;
    return result;
}
