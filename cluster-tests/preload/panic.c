/*
 * Makes a task of a Rust program panic: after SIGUSR2, one of the next readings of the monotonic clock fails, on the main thread or on
 * the thread `cluster`. Instant::now() then panics in whichever task runs. The binary under test needs no code for that.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static _Atomic int readings_left;
static int (*next)(clockid_t, struct timespec *);

/* The first reading after a signal is always that of the runtime itself. */
static void arm(int number) {
  (void)number;
  readings_left = 1 + getpid() % 64;
}

__attribute__((constructor)) static void start(void) {
  next = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
  signal(SIGUSR2, arm);
}

static int is_target(void) {
  char name[16];
  return gettid() == getpid() || (prctl(PR_GET_NAME, name) == 0 && strcmp(name, "cluster") == 0);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
  int result = next ? next(clock, time) : (int)syscall(SYS_clock_gettime, clock, time);
  if (readings_left > 0 && clock == CLOCK_MONOTONIC && is_target() && --readings_left == 0) {
    errno = EINVAL;
    return -1;
  }
  return result;
}
