/* floor.h - a shard's side of a validated read (docs/internals/validated-reads.md).
 *
 * A floor is a state that a shard had committed before the read began. If nothing that the read depends on has changed
 * since, the shard returns the state of that beginning, and so do all other shards.
 *
 * A command with TRAIT_ROUND has a floor as its first argument (node/sharding/router/router_round.h). Its reply is an
 * error, or an array of a header and one value, the body.
 *
 *   floor    u64 cluster id of the Raft group   u64 revision   u64 log time   u64 wall clock time
 *   header   u8 enum floor_verdict   u16 owned slots of the database   the shard's newest floor */
#ifndef KV_TRANSACTIONS_VALIDATION_FLOOR_H
#define KV_TRANSACTIONS_VALIDATION_FLOOR_H

#include "storage/base/bytes.h"
#include "storage/format/moment.h"

struct command;
struct eval;

/* All zero: none is known, and everything counts as changed. */
struct floor {
    uint64_t cluster_id;
    uint64_t revision; /* In the log, without the offset of a migrated slot. */
    struct moment stamp;
};

enum floor_verdict {
    FLOOR_UNCHANGED,
    FLOOR_CHANGED,
    FLOOR_DECLINED, /* A newer floor would not help: the read must take another path. */
};

struct floor_reply {
    enum floor_verdict verdict;
    uint32_t slot_count;
    struct floor floor;
    struct slice body;
};

/* ---- encoding -------------------------------------------------------------------------------- */

/* Appends a bulk string. */
void floor_put(const struct floor *floor, struct buf *out);
/* These return false if @bytes are malformed. The body borrows from them. */
bool floor_decode(struct slice bytes, struct floor *floor);
bool floor_decode_reply(struct slice bytes, struct floor_reply *reply);
/* The applied state of the shard of @eval. */
struct floor floor_newest(const struct eval *eval);
/* Begins the reply of @eval. The caller appends the body. */
void floor_begin_reply(struct eval *eval, enum floor_verdict verdict);

/* ---- validation ------------------------------------------------------------------------------ */

/* True if @floor says nothing about the database of @eval: it is of another Raft group or ahead of this replica, or
 * slots have moved, or the database was flushed or swapped. */
bool floor_is_obsolete(const struct eval *eval, const struct floor *floor);
/* Leader: true if what @command reads of @key may have changed or expired since @floor, which is not obsolete. Effects
 * in flight count. The caller waits for the key's intents. */
bool floor_key_has_changed(const struct eval *eval, const struct floor *floor,
                           const struct command *command, struct slice key);

#endif
