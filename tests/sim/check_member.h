/* check_member.h - what changes of the members promise.
 *
 * Committed configurations differ by one step each, and nobody acknowledges an entry of the log that changes the
 * members, or one behind it, before its file `members` has it (node/metadata/bootstrap/roster.h). They are the same
 * everywhere, also on a node that has the entry in a base. */
#ifndef KV_TESTS_SIM_CHECK_MEMBER_H
#define KV_TESTS_SIM_CHECK_MEMBER_H

#include <stdint.h>

#include "storage/base/bytes.h"

struct record;
struct sim;
struct sim_node;
struct sim_shard;

struct check_member {
    uint64_t index; /* of the newest committed change; 0: none was seen */
    struct buf payload;
    struct buf seen; /* u64 index, u64 hash of the payload of each */
};

void check_member_close(struct check_member *member);
/* An entry that changes the members is committed; each one once. */
void check_member_entry(struct sim *sim, struct sim_shard *shard, const struct record *record);
/* After each turn of @node: what it takes for the newest committed change is one. */
void check_member_turn(struct sim *sim, const struct sim_node *node);
/* @node sends a frame to another one. */
void check_member_frame(struct sim *sim, const struct sim_node *node, struct slice frame);

#endif
