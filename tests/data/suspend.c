/* Makes a stopped process look suspended: CLOCK_MONOTONIC leaves out every long gap between two readings. Other clocks go on. */
#define _GNU_SOURCE
#include <pthread.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static const long long SECOND = 1000000000, GAP = 700000000;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static long long last, slept;

int clock_gettime(clockid_t clock, struct timespec *time) {
    if (clock != CLOCK_MONOTONIC) return syscall(SYS_clock_gettime, clock, time);
    pthread_mutex_lock(&lock);
    int result = syscall(SYS_clock_gettime, clock, time);
    long long now = time->tv_sec * SECOND + time->tv_nsec;
    if (last != 0 && now - last > GAP) slept += now - last;
    last = now;
    time->tv_sec = (now - slept) / SECOND;
    time->tv_nsec = (now - slept) % SECOND;
    pthread_mutex_unlock(&lock);
    return result;
}
