/* host_rescue_shards.h - kvnode recover for the replicas in DIR/shards.
 *
 * A replica's directory may have been copied there from another surviving node. */
#ifndef KV_SERVER_HOST_HOST_RESCUE_SHARDS_H
#define KV_SERVER_HOST_HOST_RESCUE_SHARDS_H

#include "node/metadata/bootstrap/rescue.h"
#include "node/metadata/map/shard_map.h"
#include "node/server/host/host_disk.h"

struct host_rescue_replica {
    char path[CONFIG_PATH_MAX + 16];
    struct host_disk disk;
    bool has_disk;
    bool has_keyring;     /* Its directory has that of another node. */
    struct disk *overlay; /* Takes all writes until the confirmation. */
    struct rescue rescue;
};

/* Initialize the first three fields. */
struct host_rescue_shards {
    uv_loop_t *loop;
    const char *key_file; /* Empty: none. */
    const char *data;
    bool is_confirmed;
    uint64_t lost; /* A bit for each shard whose data is given up. */
    struct host_rescue_replica *replicas[SHARDS_MAX]; /* By shard id; NULL: not opened. */
    struct shard_map *map; /* Set by host_rescue_shards_plan() if the cluster is sharded. */
};

/* Locks the directory of shard @id. That of shard 0 is the data directory. */
enum err host_rescue_shards_lock(struct host_rescue_shards *shards, uint8_t id, char *message);
/* Also calls rescue_open(). */
enum err host_rescue_shards_open(struct host_rescue_shards *shards, uint8_t id, char *message);
/* Opens all other replicas after shard 0, and checks that each slot is in exactly one. Changes nothing. */
enum err host_rescue_shards_plan(struct host_rescue_shards *shards, char *message);
/* Until this call, no file changes. It opens shard @id again for writing, and repeats the plan for shard 0. */
enum err host_rescue_shards_confirm(struct host_rescue_shards *shards, uint8_t id, char *message);
/* Recovers those replicas and writes the map. The node cannot start until rescue_run() of shard 0. */
enum err host_rescue_shards_run(struct host_rescue_shards *shards, char *message);
void host_rescue_shards_close(struct host_rescue_shards *shards);

#endif
