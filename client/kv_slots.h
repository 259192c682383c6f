/* kv_slots.h - direct connections to the leaders of shards. Not installed, not exported.
 *
 * Every node accepts every command, so a direct connection only saves a hop. An operation never waits for one, and
 * retries use the main connection. The slot table comes with the reply to KV.LEADER. */
#ifndef KV_CLIENT_KV_SLOTS_H
#define KV_CLIENT_KV_SLOTS_H

#include "client/kv_engine.h"

#define KV_SLOTS_LEADERS_MAX 16u

/* Replaces the slot table with the one in @reply, if there is one. */
void kv_slots_learn(struct kv_async *async, const struct kv_reply *reply);
/* Returns the connection for @op: a direct one that is ready, or else the main one. Requires async->slots. */
struct kv_conn *kv_slots_choose(struct kv_async *async, const struct kv_op *op, int64_t now);
/* Stops using @conn, if it is a direct connection, and avoids its node for a while. */
void kv_slots_drop(const struct kv_conn *conn);

#endif
