/* ownership.h - the hash slots that this shard owns, according to its own log.
 *
 * A shard executes commands, lists keys, expires, evicts and collects garbage only in slots that it owns. Without a
 * record, shard 0 owns all of a database and other shards own nothing. Databases are numbered as clients name them. */
#ifndef KV_SHARD_OWNERSHIP_H
#define KV_SHARD_OWNERSHIP_H

#include "node/setup/shard_map.h"

/* The reply of an upstream session to a command on a slot that the shard does not own, and to all later commands. It is
 * followed by a space and the shard that probably owns the slot, or SHARD_NONE. Nothing was executed. */
#define OWNERSHIP_WRONG_SHARD "WRONGSHARD"

struct shard;

struct ownership_record {
    uint64_t slots[SLOT_COUNT / 64]; /* A bit for each owned slot. */
    bool is_split;                   /* The keys of a command must share a slot. */
    bool has_foreign_keys;           /* Keys of slots that are not owned may be present. */
    uint8_t released_to; /* The target of the last migration from here, or SHARD_NONE. */
    uint64_t
        revision_offset; /* Added to the revisions that clients see, and to new collection ids. */
};

/* The applied record, valid until entries are applied. */
const struct ownership_record *ownership_get(struct shard *shard, uint32_t database);
/* Leader: adds @record to the open batch. It takes effect when it is applied, so slots must be paused from before
 * they are released until then. */
void ownership_put(struct shard *shard, uint32_t database, const struct ownership_record *record);

/* Leader: makes commands and background work on @range wait, until ownership_resume() or the end of the term. */
void ownership_pause(struct shard *shard, struct slot_range range);
/* Returns true once no further effect on the paused range can be added to a batch. */
bool ownership_is_quiescent(struct shard *shard);
void ownership_resume(struct shard *shard);

#endif
