/* check_twopc.h - follows the two-phase commits (storage/intent.h) through the committed logs of all shards.
 *
 * No decision follows the rollback of an intent, and a decision remains until all its intents are resolved. A committed
 * intent is resolved by applying exactly its write set. The keys of an intent neither change nor migrate.
 *
 * In the logical log (check_owner.h), the write sets of all participants take effect at the decision. */
#ifndef KV_TESTS_SIM_CHECK_TWOPC_H
#define KV_TESTS_SIM_CHECK_TWOPC_H

#include "storage/intent.h"

struct sim;
struct sim_shard;

struct check_twopc {
    struct check_intent *intents; /* The unresolved ones. */
    struct buf aborted;           /* The ids of intents that were removed without a decision. */
};

/* Call it for each committed effect that is not rolled forward. Returns true if @effect applies an intent, and is
 * therefore in the logical log already. */
bool check_twopc_effect(struct sim *sim, struct sim_shard *shard, const struct effect *effect);
/* Call it after the effects of each entry. */
void check_twopc_entry(struct sim *sim, const struct sim_shard *shard);
/* Returns true if another shard has an intent that @coordinator has not decided. */
bool check_twopc_is_undecided(const struct sim *sim, uint32_t coordinator);
/* Returns true if no leader has an intent, a decision or a distributed job. */
bool check_twopc_is_idle(struct sim *sim);
/* A healthy cluster without new transactions must reach that state. */
void check_twopc_finish(struct sim *sim);
/* Instead, for a cluster that stays down: counts the writes in committed intents as logged. */
void check_twopc_abandon(struct sim *sim);
void check_twopc_close(struct check_twopc *model);

#endif
