/* router_round.h - one attempt at a validated read: a command with TRAIT_ROUND goes to several shards at once, as the
 * client's user, each with its floor (node/transactions/validation/floor.h).
 *
 * The router remembers the newest floor that each shard has returned. A round fixes those floors before it sends
 * anything, and all shards that reply FLOOR_UNCHANGED have returned their state at that instant. After a conflict, the
 * caller ends the round and begins another, which has the newer floors. */
#ifndef KV_SHARDING_ROUTER_ROUTER_ROUND_H
#define KV_SHARDING_ROUTER_ROUTER_ROUND_H

#include "node/metadata/map/shard_map.h"
#include "node/transactions/validation/floor.h"

struct router;
struct router_client;

struct router_round {
    /* A shard that was sent a command is in exactly one of these sets. */
    uint64_t pending, unchanged, changed, declined;
    uint64_t failed; /* It has replied with an error. */
    uint64_t lost;   /* No replica is up, or the session has ended. */
    uint64_t shards;
    struct router_round_part {
        struct floor floor;
        uint32_t slot_count;
        struct buf reply;  /* The caller may take it. */
        struct slice body; /* Borrows from the reply. Of a failed shard, the error. */
    } parts[SHARDS_MAX];   /* Only those of `shards` are initialized. */
};

/* False while a member may run release 0.4. */
bool router_round_is_supported(const struct router *router);
/* Creates client.round. All earlier commands of the client must be answered, and no later one sent. */
struct router_round *router_round_begin(struct router_client *client, uint64_t shards);
/* Call before any command of the round is sent. */
void router_round_add(struct router_client *client, uint64_t shard);
/* Sends the command @name with the floor and @count further arguments, which are encoded in @args. A shard that has
 * replied may be sent another command, which gets the same floor. */
void router_round_send(struct router_client *client, uint64_t shard, const char *name,
                       uint32_t count, struct slice args);
/* Takes the replies that have arrived. The client is served again when there are more. */
void router_round_poll(struct router_client *client);
/* For a read of a whole database: true if all shards are unchanged, and have owned all slots between them. */
bool router_round_covers_database(const struct router_round *round);
/* Abandons the pending commands, and frees client.round. */
void router_round_end(struct router_client *client);

/* Counts a conflict. Returns false, and counts a fallback, if the read has had too many and must take locks. */
bool router_round_may_retry(struct router_client *client);
/* Call when the read is complete, or takes another path. */
void router_round_count(struct router_client *client, bool is_validated);

#endif
