/* sim_reshard.h - an operator who adds and removes shards, and moves, splits, merges and rebalances databases.
 *
 * An operation may fail only if it was canceled, a disk was full or the members changed. Clients never see WRONGSHARD
 * or CROSSSLOT. Some runs have no faults, and then clients see no error that reports unavailability either. */
#ifndef KV_TESTS_SIM_SIM_RESHARD_H
#define KV_TESTS_SIM_SIM_RESHARD_H

#include "storage/base/bytes.h"
#include "storage/base/prng.h"

struct sim;

struct sim_reshard {
    struct sim_session *session;
    struct prng prng;
    bool is_calm;            /* This run has no faults. */
    bool is_final;           /* No further operation starts. */
    uint32_t database_count; /* If nonzero, any database below this number migrates. */
    bool has_rules; /* It changes placement rules too. They match the keys of the mixed workload. */
    bool is_changing_rules; /* The last request does so. */
    bool splits_first;
    bool stays_split; /* No operation follows the first split. */
    bool has_canceled;
    uint64_t finished_id; /* Of the last operation that was seen to end. */
};

/* Call it before the faults start. In most runs it waits until the first shard has been added. */
void sim_reshard_start(struct sim *sim);
/* Call it with what a node sends to @client. */
void sim_reshard_output(struct sim *sim, uint32_t client, struct slice bytes, bool has_left);
/* Returns true if @error rejects an integer revision because database 0 is split, or about to be. */
bool sim_reshard_needs_token(const struct sim *sim, struct slice error);

/* True while a fault delays disk reads, and with them the copying of global keys to other shards. */
bool sim_reshard_has_slow_reads(const struct sim *sim);

#endif
