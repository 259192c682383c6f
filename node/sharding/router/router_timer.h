/* router_timer.h - the timeout of a search across its rounds (router_search.h).
 *
 * Each request carries the time that the search has taken, and each reply the timeout, which only a shard parses. The
 * default timeout excludes the build of an index. So under it, a round counts only for as long as a shard reports. */
#ifndef KV_SHARDING_ROUTER_ROUTER_TIMER_H
#define KV_SHARDING_ROUTER_ROUTER_TIMER_H

#include "node/transactions/validation/validated_search.h"

struct router_client;

/* Zero-initialized. */
struct router_timer {
    uint64_t timeout_ms; /* 0: none, or not known yet. */
    bool is_explicit;
    uint64_t sent_ms;     /* When the current round began. */
    uint64_t excluded_ms; /* Of the earlier rounds. */
};

/* Begins a round, and appends the argument for its @step to @args. */
void router_timer_put_step(struct router_timer *timer, const struct router_client *client,
                           uint8_t step, bool has_time, struct buf *args);
/* Call after each router_round_poll(). */
void router_timer_follow(struct router_timer *timer, const struct router_client *client);
/* Call before the search waits. If false, the client is served again by its deadline. */
bool router_timer_is_over(const struct router_timer *timer, struct router_client *client);

#endif
