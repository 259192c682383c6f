/* check_owner.h - follows the ownership of hash slots through the committed logs of all shards.
 *
 * A slot never has two owners, and its revisions in a new owner exceed those in the previous one. A source releases
 * only what its target has committed as complete, and the target then keeps that copy.
 *
 * The effects on slots that their shard owned at the time form one logical log, against which the workloads are
 * checked. The copies and deletions of migrations are not part of it. */
#ifndef KV_TESTS_SIM_CHECK_OWNER_H
#define KV_TESTS_SIM_CHECK_OWNER_H

#include "node/engine/slots/migration_record.h"
#include "node/engine/slots/ownership_record.h"
#include "storage/format/effect.h"

struct sim;
struct sim_shard;

/* One shard's committed state. */
struct check_owner {
    struct ownership_state states[SPACE_DATABASES];
    uint8_t names[SPACE_DATABASES]; /* Of the databases, by stored number. */
    struct migration_record migration;
};

/* A period in which one shard serves the history of a slot of database 0. */
struct check_epoch {
    struct sim_shard *shard; /* NULL: the slot has no owner. */
    uint64_t offset;         /* Clients see the log's revisions plus this. */
    uint64_t floor, end;     /* Revisions of the log. */
};

struct check_owners {
    struct buf epochs;          /* Those in which database 0 was whole. */
    uint64_t version;           /* Counts the changes of database 0's ownership. */
    uint64_t released_revision; /* As clients would see the newest release. */
};

void check_owner_init(struct sim *sim, struct sim_shard *shard);
void check_owner_close(struct check_owner *owner);
/* Call it for each committed effect, in the order in which they take effect. */
void check_owner_effect(struct sim *sim, struct sim_shard *shard, uint64_t index,
                        const struct effect *effect);
/* Returns true if @effect is part of the logical log. A flush is if the shard owns any slot of the database. */
bool check_owner_shows(const struct sim_shard *shard, const struct effect *effect);
/* Returns true if @shard owns @key of database 0. */
bool check_owner_has(const struct sim_shard *shard, const char *key);

/* Returns the current epoch of @key. */
struct check_epoch check_owner_epoch(struct sim *sim, const char *key);
/* Returns the epoch of the whole database to which a client's @revision belongs. */
struct check_epoch check_owner_epoch_at(const struct sim *sim, uint64_t revision);

#endif
