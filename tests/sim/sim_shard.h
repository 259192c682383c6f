/* sim_shard.h - what the checkers know about one Raft group.
 *
 * A shard id can be reused while a lagging node still runs a replica of the removed shard, so groups are identified by
 * their cluster id. */
#ifndef KV_TESTS_SIM_SIM_SHARD_H
#define KV_TESTS_SIM_SIM_SHARD_H

#include "tests/sim/check_large.h"
#include "tests/sim/check_log.h"
#include "tests/sim/check_member.h"
#include "tests/sim/check_owner.h"
#include "tests/sim/check_past.h"

#define SIM_GROUPS_MAX 64u /* Shards in one run, including removed ones. */

struct sim_shard {
    uint32_t id;
    uint64_t cluster_id;
    struct check_owner owner;
    struct check_log log;
    struct check_past past;
    struct check_member member;
    struct check_large large;
    uint64_t lost_id;  /* The member whose disk was lost last. */
    uint64_t led_term; /* The highest term that has had a leader. */
};

/* Sets the group of a core that has just started. */
void sim_shard_attach(struct sim *sim, struct sim_node *node);
/* Returns the running leader of shard @id with the highest term, or NULL. */
struct sim_node *sim_shard_leader(struct sim *sim, uint32_t id);
/* Returns a random core of node @number that has a directory. */
struct sim_node *sim_shard_any_core(struct sim *sim, uint32_t number);
/* Returns the newest map that a running node has, or NULL. */
const struct shard_map *sim_shard_map(const struct sim *sim);
/* Returns the position of the last committed entry in the logical log (check_owner.h). */
uint64_t sim_shard_position(const struct sim *sim);
/* Returns true if the checkers have missed a committed entry of any shard. */
bool sim_shard_has_gap(const struct sim *sim);
/* Returns the first field @name in the @json of KV.SHARD as a number, or 0. */
uint64_t sim_shard_number(const char *json, const char *name);
void sim_shard_close(struct sim *sim);

#endif
