/* broker.h - the helper's side of the socket over which it passes its connections to the node (client/kv_broker.h). */
#ifndef KV_HELPER_BROKER_H
#define KV_HELPER_BROKER_H

#include "client/kv_broker.h"

/* Returns false unless the parent process has made that socket. */
bool broker_attach(void);

#endif
