#include "node/sharding/router/router_timer.h"

#include "node/engine/jobs/task_timer.h"
#include "node/engine/shard.h"
#include "node/sharding/router/router_inner.h"

void router_timer_put_step(struct router_timer *timer, const struct router_client *client,
                           uint8_t step, bool has_time, struct buf *args)
{
    const struct core *core = client->router->core;
    uint8_t bytes[1 + sizeof(uint64_t)] = {step};
    timer->sent_ms = core->now_ms;
    timer->excluded_ms = client->session->head.task.restart->excluded_ms;
    put_u64(bytes + 1, task_timer_age_ms(client->session, core->now_ms));
    resp_put_bulk(args, slice_of(bytes, has_time ? sizeof bytes : 1));
}

void router_timer_follow(struct router_timer *timer, const struct router_client *client)
{
    const struct router_round *round = client->round;
    const uint64_t elapsed_ms = client->router->core->now_ms - timer->sent_ms;
    uint64_t used_ms = 0;
    ROUTER_EACH(shard, (round->unchanged | round->changed) & ~round->pending) {
        const struct validated_search_timer part = validated_search_timer_of(
            round->parts[shard].body);
        if (part.timeout_ms != 0) timer->timeout_ms = part.timeout_ms;
        timer->is_explicit |= part.is_explicit;
        if (part.used_ms > used_ms) used_ms = part.used_ms;
    }

    const uint64_t unused_ms = elapsed_ms > used_ms ? elapsed_ms - used_ms : 0;
    client->session->head.task.restart->excluded_ms = timer->is_explicit
                                                          ? 0
                                                          : timer->excluded_ms + unused_ms;
}

bool router_timer_is_over(const struct router_timer *timer, struct router_client *client)
{
    const uint64_t now_ms = client->router->core->now_ms;
    const uint64_t age_ms = task_timer_age_ms(client->session, now_ms);
    /* Under the default, the shards end a round. */
    if (timer->timeout_ms == 0 || (!timer->is_explicit && client->round != NULL)) return false;
    const struct router_backoff deadline = {.retry_ms = now_ms - age_ms + timer->timeout_ms + 1};
    return router_backoff_is_over(client, &deadline);
}
