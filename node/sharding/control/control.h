/* control.h - the control plane: distributes the shard map, and starts, changes and removes replicas. */
#ifndef KV_SHARDING_CONTROL_CONTROL_H
#define KV_SHARDING_CONTROL_CONTROL_H

#include "node/replication/bus/bus.h"
#include "storage/base/err.h"

struct disk;

/* Prepares the directory and the options of a core other than core 0 from @setup, before it starts. */
enum err control_prepare(struct core *core, struct disk *disk, struct slice setup, char *message);
/* Runs when any core has started, with or without shards. */
enum err control_start(struct core *core, char *message);
/* Runs every 50 ms, with or without shards. */
void control_tick(struct core *core);
/* Runs in every event loop iteration of a sharded cluster, before commands. Returns the next deadline. */
uint64_t control_turn(struct core *core);
void control_receive(struct core *core, const struct bus_message *message);
void control_close(struct core *core);

#endif
