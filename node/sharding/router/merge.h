/* merge.h - combines the replies of several shards to one command.
 *
 * A reply to a command on all keys lists the slots that it covers (routed.h). Each slot is taken from the first reply
 * that covers it, so a range that migrates meanwhile is neither missed nor counted twice.
 *
 * All shards scan in the same hash order, and get the same cursor. The lowest next cursor is returned, and keys at or
 * beyond it are left for the next call. */
#ifndef KV_SHARDING_ROUTER_MERGE_H
#define KV_SHARDING_ROUTER_MERGE_H

#include "node/session/traits.h"
#include "node/sharding/router/coverage.h"

/* Zero-initialized, apart from the first four fields. */
struct merge {
    enum merge_kind kind;
    uint8_t database;
    uint16_t cursor_tag; /* SCAN: replaces the low 16 bits of the next cursor, which are zero. */
    uint64_t seed;       /* SCAN: the hash seed of the keydirs. RANDOMKEY: a random number. */
    uint64_t missing[SPACE_DATABASES][COVERAGE_WORDS]; /* Slots that no reply has covered. */
    uint32_t missing_count;
    const struct slot_rules *rules; /* The router's, which may be out of date. NULL: none. */
    bool has_part;                  /* A reply has covered only a part of the slots, */
    uint32_t rules_hash;            /* under these rules. */
    uint32_t reply_count;           /* Replies that have contributed. */
    bool must_restart; /* A count includes slots that were counted before, or the rules differ. */
    uint64_t count;    /* Keys, or for RANDOMKEY the slots of the shards that have any. */
    uint64_t least[2]; /* The next cursor, or the numbers of WAIT and WAITAOF. */
    struct buf keys;   /* Bulk strings. */
    struct buf error;  /* The first error reply. */
};

static inline bool merge_has_coverage(enum merge_kind kind)
{
    return kind <= MERGE_FLUSHALL;
}
/* Returns the kind of a command on all keys, otherwise MERGE_NONE. */
static inline enum merge_kind merge_kind_of(const struct command *command)
{
    return merge_has_coverage(command->merge) ? command->merge : MERGE_NONE;
}
static inline bool merge_is_wait(enum merge_kind kind)
{
    return kind == MERGE_WAIT || kind == MERGE_WAITAOF;
}
static inline bool merge_is_flush(enum merge_kind kind)
{
    return kind == MERGE_FLUSHDB || kind == MERGE_FLUSHALL;
}

/* Adds @range to the slots that must be covered. */
void merge_want(struct merge *merge, struct slot_range range);
/* A malformed reply covers nothing. */
void merge_add(struct merge *merge, struct slice reply);
/* Appends the combined reply. No slot may be missing, unless there was an error. */
void merge_reply(const struct merge *merge, int protocol, struct buf *out);
/* Frees all memory, and returns to the initial state. */
void merge_reset(struct merge *merge);

#endif
