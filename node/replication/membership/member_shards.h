/* member_shards.h - what the shard map means for membership changes. */
#ifndef KV_REPLICATION_MEMBERSHIP_MEMBER_SHARDS_H
#define KV_REPLICATION_MEMBERSHIP_MEMBER_SHARDS_H

#include "storage/base/bytes.h"

struct core;
struct eval;
struct member_reconcile_view;
struct shard_map;

/* True if @map, which may be NULL, has an active shard other than shard 0. */
bool member_shards_exist(const struct shard_map *map);
/* Shard 0: true until the controller has moved all replicas off the leaving @node and dropped it from the map. */
bool member_shards_retain(const struct core *core, uint64_t node);
/* True if this core's shard is being created, and therefore has no data. */
bool member_shards_is_new(const struct core *core);
/* Shard 0: returns false, with the reason in @text, if a shard cannot give up its replica on @node now. */
bool member_shards_may_drain(const struct core *core, uint64_t node, struct buf *text);
/* Returns the progress of the removal of @node, which may be written to @text. */
const char *member_shards_note(const struct core *core, uint64_t node, char *text, uint64_t size);
/* Rejects a KV.MEMBER that would change a shard other than shard 0, whose members the map determines. */
bool member_shards_allow(struct eval *eval);
/* Rejects the KV.JOIN of a release without shards, and that of a replica which its peers would not accept yet. */
bool member_shards_admit(struct eval *eval, const struct member_reconcile_view *view,
                         uint64_t directory_id, uint64_t level);

#endif
