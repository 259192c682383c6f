/* global_keys.h - the reserved keys that shard 0 copies to the other shards.
 *
 *   GLOBAL_EXPORT since   returns a snapshot of shard 0 that omits the values written up to the log index `since`
 *   GLOBAL_INSTALL bytes  makes this shard's keys those of the snapshot, unless it has a newer one
 *
 *   snapshot  0 u64 cluster id   8 u64 log index   16 u64 since   24 for each key:
 *             u64 index of its last change, then the sized key and sized value, or if omitted a u64 hash of the key
 *
 * The reserved key "global" holds the first 16 bytes of the installed snapshot. A restore changes the cluster id, and
 * may lower the index. A new shard also receives the scripts that EVAL has cached, but only once. */
#ifndef KV_SHARDING_GLOBAL_GLOBAL_KEYS_H
#define KV_SHARDING_GLOBAL_GLOBAL_KEYS_H

#include "storage/base/bytes.h"

#define GLOBAL_EXPORT "\r\nglobal-export"
#define GLOBAL_INSTALL "\r\nglobal-install"

struct shard;

struct global_snapshot {
    uint64_t cluster_id, index, since;
    struct reader keys;
};

/* Returns false if @bytes is malformed, or has a key that is not global. */
bool global_keys_decode(struct slice bytes, struct global_snapshot *snapshot);
/* A hash of the revisions of the applied keys. */
uint64_t global_keys_digest(const struct shard *shard);

#endif
