// Part of the static binary: replaces two uses of dynamic loading.

#include <nss.h>
#include <string.h>
#include <sys/random.h>

#if !__GLIBC_PREREQ(2, 34)
#error "the static binary needs glibc 2.34 or newer to resolve names"
#endif

// A static glibc loads the modules that /etc/nsswitch.conf names, such as mdns4_minimal and resolve. They belong to another
// C library and can crash the process. This selects the modules that glibc contains.
__attribute__((constructor)) static void use_built_in_modules(void) {
    __nss_configure_lookup("hosts", "files dns");
    __nss_configure_lookup("passwd", "files");
}

// dlsym finds nothing in a static binary. The crate getrandom would then need /dev/urandom, and panic without it.
void *__wrap_dlsym(void *library, const char *name) {
    (void)library;
    return strcmp(name, "getrandom") == 0 ? (void *)getrandom : NULL;
}
