/* kv_slots.h - direct connections to the leaders of shards. Not installed, not exported.
 *
 * Every node accepts every command, so a direct connection only saves a hop. An operation never waits for one, and
 * retries use the main connection. The slot table comes with the reply to KV.LEADER. */
#ifndef KV_CLIENT_KV_SLOTS_H
#define KV_CLIENT_KV_SLOTS_H

#include "client/kv_engine.h"
#include "node/resp/slot.h"

#define KV_SLOTS_LEADERS_MAX 16u
#define KV_SLOTS_NO_LEADER 0xFFu

struct kv_slots {
    uint8_t owners[SLOT_COUNT]; /* Indexes of leaders, or KV_SLOTS_NO_LEADER. */
    struct kv_slots_leader {
        char address[KV_ADDRESS_SIZE]; /* Empty if the entry is unused. */
        struct kv_conn *conn;
        int64_t retry_ms; /* No connection is opened before this time. */
    } leaders[KV_SLOTS_LEADERS_MAX];
};

/* Replaces the slot table with the one in @reply, if there is one. */
void kv_slots_learn(struct kv_async *async, const struct kv_reply *reply);
/* Returns the connection for @op: a direct one that is ready, or else the main one. Requires async->slots. */
struct kv_conn *kv_slots_choose(struct kv_async *async, const struct kv_op *op, int64_t now);
/* Stops using @conn, if it is a direct connection, and avoids its node for a while. */
void kv_slots_drop(const struct kv_conn *conn);

#endif
