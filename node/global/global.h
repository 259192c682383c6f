/* global.h - state and messages that are common to all shards. */
#ifndef KV_GLOBAL_GLOBAL_H
#define KV_GLOBAL_GLOBAL_H

#include "node/bus/bus.h"
#include "storage/base/err.h"

/* Runs in every event loop iteration of a sharded cluster, before commands. Returns the next deadline. */
uint64_t global_turn(struct core *core);
void global_receive(struct core *core, const struct bus_message *message);
void global_close(struct core *core);

#endif
