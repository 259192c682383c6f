/* shard_run.h - starts and stops a shard, and runs its part of an iteration: evaluate, propose, apply, release replies.
 *
 * After every iteration, released replies <= applied <= committed, and max(committed, persisted) <= last. Only a leader
 * applies what is not persisted (docs/internals/decisions/0015). */
#ifndef KV_ENGINE_RUN_SHARD_RUN_H
#define KV_ENGINE_RUN_SHARD_RUN_H

#include "node/engine/shard.h"
#include "storage/store_memory.h"

/* The arguments and results of one store_open(), which may run on another thread. */
struct shard_load {
    struct store_config config;
    struct store_startup startup;
    struct damage_fault fault;
    struct store *store;
};

void shard_begin_load(struct shard *shard, struct shard_load *load);
/* Takes the store if store_open() has returned @err OK. It replaces a placeholder, and the suspended replica is
 * destroyed. ERR_AGAIN: another replica stops to free memory for another attempt. */
enum err shard_end_load(struct shard *shard, struct shard_load *load, enum err err, char *message);
/* The first entry of a log: who the members are. */
enum err shard_bootstrap(struct shard *shard, const struct replica_member *members, uint32_t count,
                         char *message);
/* Starts the replica of the store. @has_lost: of what it may have acknowledged something is gone. */
enum err shard_start(struct shard *shard, bool has_lost, uint64_t now_ms, char *message);
/* Suspends the replica, which has ended, and gives its store. A placeholder takes that one's place. */
struct store *shard_suspend(struct shard *shard);
void shard_close(struct shard *shard);
/* The beginning of a turn, when the replica had its own: who leads, what time it is. */
void shard_begin(struct shard *shard, uint64_t now_ms, uint64_t wall_ms);
/* Evaluates one request for @session: its reply and wait are added. False: not now, and head.h says why. */
bool shard_evaluate(struct shard *shard, struct session *session, const struct command *command,
                    const struct slice *args, uint32_t count);
/* The same for a read of this node's own state, whoever leads: it waits for values only, possibly old. Unless
 * @is_indexed: then what is applied here is new enough (node/replication/readindex.h). */
bool shard_evaluate_local(struct shard *shard, struct session *session,
                          const struct command *command, const struct slice *args, uint32_t count,
                          bool is_indexed);
/* When commands had their turn: sweeps, proposes the open batch. */
void shard_end(struct shard *shard, uint64_t now_ms);
/* True: more replies may leave, those that wait for no more than retired_seen and confirmed_seen. These do not
 * advance while @is_held. */
bool shard_release(struct shard *shard, bool is_held);
uint64_t shard_deadline(const struct shard *shard, uint64_t now_ms);
void shard_check(const struct shard *shard);
/* True if the write at the head of @session must wait for backpressure. */
bool shard_holds_back(const struct shard *shard, const struct session *session);

#endif
