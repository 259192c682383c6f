/* The OpenSSL table resolved at link time. In the archive this is a separate object that nothing requires
 * (kv_ssl.h). */
#include "client/kv_ssl.h"

#define ADDRESS(name) name,

__attribute__((visibility("hidden")))
const struct kv_ssl kv_ssl_linked = {KV_SSL_FUNCTIONS(ADDRESS)};
