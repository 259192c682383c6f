/* OpenSSL as the linker finds it. In the archive this is an object of its own, which nothing asks for (kv_ssl.h). */
#include "client/kv_ssl.h"

#define ADDRESS(name) name,

__attribute__((visibility("hidden")))
const struct kv_ssl kv_ssl_linked = {KV_SSL_FUNCTIONS(ADDRESS)};
