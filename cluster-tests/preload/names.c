/*
 * Resolves every name that ends with ".test" to 127.0.0.1, as a DNS server would, while the file that NAMES_FILE names exists. Without
 * the file, the server is away. The name "missing.test" does not exist.
 *
 *   cc -shared -fPIC -O2 -o names.so names.c -ldl
 *   NAMES_FILE=server_is_up LD_PRELOAD=./names.so carillon serve ...
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
  int (*next)(const char *, const char *, const struct addrinfo *, struct addrinfo **) =
      (int (*)(const char *, const char *, const struct addrinfo *, struct addrinfo **))dlsym(RTLD_NEXT, "getaddrinfo");
  size_t len = name ? strlen(name) : 0;
  if (len < 5 || strcmp(name + len - 5, ".test") != 0) return next(name, service, hints, found);
  const char *file = getenv("NAMES_FILE");
  if (!file || access(file, F_OK) != 0) return EAI_AGAIN;
  if (strcmp(name, "missing.test") == 0) return EAI_NONAME;
  return next("127.0.0.1", service, hints, found);
}
