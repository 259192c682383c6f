/* kv_broker.h - lets the helper process of a node reach that node without a listener. Only kvnode defines the two
 * functions (client/helper/broker.c), so the library's interface does not change. */
#ifndef KV_CLIENT_KV_BROKER_H
#define KV_CLIENT_KV_BROKER_H

#include <stdbool.h>
#include <stddef.h>

/* The helper gives this address, to which nothing ever connects. */
#define KV_BROKER_ADDRESS "0.0.0.0:1"

/* Whether this process is the helper. All its connections then lead to its node, and its handles stay there. */
__attribute__((weak)) bool broker_is_attached(void);
/* Returns a connection that does not block, or -1 with errno. */
__attribute__((weak)) int broker_connect(void);

static inline bool kv_broker_is_active(void)
{
    return broker_is_attached != NULL && broker_is_attached();
}

#endif
