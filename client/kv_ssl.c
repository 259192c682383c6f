#include "client/kv_ssl.h"

#include <dlfcn.h>
#include <pthread.h>
#include <stddef.h>
#include <string.h>

#define LIBRARY "libssl.so." OPENSSL_MSTR(OPENSSL_SHLIB_VERSION)
#define ROW(name) {#name, offsetof(struct kv_ssl, name)},

extern const struct kv_ssl kv_ssl_linked __attribute__((weak));

struct kv_ssl kv_ssl;
static pthread_once_t init_once = PTHREAD_ONCE_INIT;
static bool is_loaded;

static void load(void)
{
    static const struct {
        const char *name;
        size_t offset;
    } rows[] = {KV_SSL_FUNCTIONS(ROW)};
    if (&kv_ssl_linked != NULL) {
        kv_ssl = kv_ssl_linked;
        is_loaded = true;
        return;
    }
    void *library = dlopen(LIBRARY, RTLD_NOW | RTLD_LOCAL);
    if (library == NULL) return;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        void *function = dlsym(library, rows[i].name);
        if (function == NULL) return;
        memcpy((char *)&kv_ssl + rows[i].offset, (const void *)&function, sizeof function);
    }
    is_loaded = true;
}

bool kv_ssl_load(void)
{
    return pthread_once(&init_once, load) == 0 && is_loaded;
}
