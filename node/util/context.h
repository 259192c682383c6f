/* context.h - the parts of a node that every layer may use.
 *
 * A source that needs only these does not include node/core_inner.h, and so cannot reach the state of other modules.
 * The parts belong to the node. They are returned as writable even for a const @core, like the result of strchr(). */
#ifndef KV_UTIL_CONTEXT_H
#define KV_UTIL_CONTEXT_H

#include <stdint.h>

struct core;

struct config *context_config(const struct core *core);
struct identity *context_identity(const struct core *core);
struct net *context_net(const struct core *core);
struct peers *context_peers(const struct core *core);
struct shard *context_shard(const struct core *core);
struct sharding *context_sharding(const struct core *core);
struct disk *context_disk(const struct core *core);
struct roster *context_roster(const struct core *core);
struct users *context_users(const struct core *core);
struct list *context_sessions(const struct core *core); /* Linked by session.all. */
struct core_stats *context_stats(const struct core *core);

/* The monotonic clock and the wall clock at the start of this event loop iteration. */
uint64_t context_now_ms(const struct core *core);
uint64_t context_wall_ms(const struct core *core);

/* Work is left: the event loop runs its next iteration without waiting for an event. */
void context_wake(struct core *core);

#endif
