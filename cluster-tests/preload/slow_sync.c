/*
 * Makes a disk slow: every fsync, fdatasync and sync_file_range of the process first waits for the number of milliseconds in the
 * file that SLOW_SYNC_FILE names. The file is read again and again, so the delay can change during a sync. Without the
 * variable or the file there is no delay.
 *
 *   cc -shared -fPIC -O2 -o slow_sync.so slow_sync.c -ldl
 *   SLOW_SYNC_FILE=delay_ms LD_PRELOAD=./slow_sync.so carillon serve ...
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

/* How soon a waiting sync notices another delay. */
#define STEP_MS 250

static long delay_ms(void) {
  const char *path = getenv("SLOW_SYNC_FILE");
  if (!path) return 0;
  int file = open(path, O_RDONLY | O_CLOEXEC);
  if (file < 0) return 0;
  char text[16] = {0};
  ssize_t len = read(file, text, sizeof text - 1);
  close(file);
  return len > 0 ? strtol(text, NULL, 10) : 0;
}

static void wait_first(void) {
  for (long waited = 0, step; (step = delay_ms() - waited) > 0; waited += step) {
    if (step > STEP_MS) step = STEP_MS;
    struct timespec left = {.tv_nsec = step * 1000000};
    while (nanosleep(&left, &left) != 0) {
    }
  }
}

int fsync(int file) {
  wait_first();
  int (*next)(int) = (int (*)(int))dlsym(RTLD_NEXT, "fsync");
  return next(file);
}

int fdatasync(int file) {
  wait_first();
  int (*next)(int) = (int (*)(int))dlsym(RTLD_NEXT, "fdatasync");
  return next(file);
}

int sync_file_range(int file, off64_t offset, off64_t len, unsigned int flags) {
  wait_first();
  int (*next)(int, off64_t, off64_t, unsigned int) =
      (int (*)(int, off64_t, off64_t, unsigned int))dlsym(RTLD_NEXT, "sync_file_range");
  return next(file, offset, len, flags);
}
