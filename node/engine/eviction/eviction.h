/* eviction.h - keeps databases within their budgets (budget.h), and the key index below its limit, by deleting keys.
 *
 * Only the leader evicts, between commands and through the log. It runs one bounded slice at a time and waits until
 * that slice is applied, also to the search indexes, so it never evicts twice for the same excess. Only what clients
 * can see counts (budget_size.h). Writes wait while they are too far ahead of eviction. See
 * docs/internals/decisions/0024-eviction.md. */
#ifndef KV_ENGINE_EVICTION_EVICTION_H
#define KV_ENGINE_EVICTION_EVICTION_H

#include "node/engine/eviction_state.h"

struct command;
struct session;

/* Reads the applied settings and usage. Call on becoming leader and, if is_enabled, after batches are applied. */
void eviction_refresh(struct shard *shard);
/* Call periodically on every node. */
void eviction_tick(struct shard *shard);
/* Leader: the open batch changes the settings. */
void eviction_note_change(struct shard *shard);
/* Leader, if is_enabled, before a write of @size bytes and @count arguments. True: the write must wait. */
bool eviction_delays(struct shard *shard, const struct session *session,
                     const struct command *command, uint32_t count, uint64_t size);
/* An estimate of the index memory that eviction cannot free. Warnings use it, since a cache may always be full. */
uint64_t eviction_unevictable_size(const struct shard *shard);
/* Leader, if is_enabled, after commands have run: evicts one slice. */
void eviction_turn(struct shard *shard);
/* Leader, if is_enabled: true if eviction_turn() should run without waiting for an event. */
bool eviction_is_due(const struct shard *shard);

#endif
