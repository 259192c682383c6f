/* router.h - routes the commands of clients to the shards that own their keys. */
#ifndef KV_ROUTER_ROUTER_H
#define KV_ROUTER_ROUTER_H

#include "node/bus/bus.h"
#include "storage/base/err.h"

/* Runs in every event loop iteration of a sharded cluster, before commands. Returns the next deadline. */
uint64_t router_turn(struct core *core);
void router_close(struct core *core);

#endif
