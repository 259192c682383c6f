#include "node/server/client_eviction.h"

#include <inttypes.h>

#include "node/commands/multi/txn.h"
#include "node/engine/shard.h"
#include "node/pubsub/push.h"
#include "node/runtime/context.h"
#include "node/runtime/counters.h"
#include "node/runtime/logger.h"
#include "node/server/commands/cmd_discovery.h"
#include "node/session/buffers.h"
#include "node/session/session_route.h"
#include "storage/base/mem.h"

#define CLIENT_SIZE_MIN (16u * KIB) /* A smaller client is never evicted. */
#define STALL_MS 1000u

static uint64_t kernel_size_of(const struct core *core, const struct session *session)
{
    const struct net *net = core->net;
    if (session_is_upstream(session) || session->departure.is_reset ||
        net->client_kernel_size == NULL)
        return 0;
    return net->client_kernel_size(net->context, session->connection);
}

/* The request of a command that has begun does not count. Closing its session would leave the outcome unknown, whereas
 * the command itself fails with OOM if it does not fit. */
static uint64_t size_of(const struct core *core, const struct session *session)
{
    if (session->no_evict) return 0;
    const uint64_t output = session->out.capacity + session->replies.message_size;
    /* The router bounds the input of an upstream session. Its output piles up only if the client does not read. */
    if (session_is_upstream(session))
        return session->write_blocked && core->now_ms - session->unread.taken_ms >= STALL_MS
                   ? output
                   : 0;
    const uint64_t kernel = kernel_size_of(core, session);
    if (!session->head.task.is_long && !session_awaits_replies(session))
        return kernel + buffers_size(session) + txn_size(session) + session->replies.message_size;
    const uint64_t input = session_input(session);
    const uint64_t begun = session->head.task.is_long ? session->parser.position : 0;
    return kernel + output + (input > begun ? input - begun : 0);
}

void client_eviction_close(struct core *core, struct session *session)
{
    const struct net *net = core->net;
    if (!session_is_upstream(session) && !session->departure.is_reset &&
        net->client_discard != NULL)
        net->client_discard(net->context, session->connection);
    cmd_client_close(core, session);
}

static void evict(struct core *core, struct session *session)
{
    core->stats.evicted_clients++;
    logger_write(core, CONFIG_WARN, "client_closed",
                 "client %s has %" PRIu64
                 " bytes in its buffers: evicted because the node has reached memory-limit",
                 session->address, size_of(core, session));
    client_eviction_close(core, session);
}

COLD void client_eviction_run(struct core *core, struct list *sessions, struct list *proxies)
{
    uint64_t largest = 0;
    uint64_t total = 0;
    LIST_EACH(struct session, proxy, proxies, all) (void)buffers_reclaim(proxy, 0);
    LIST_EACH(struct session, session, sessions, all) {
        (void)buffers_reclaim(session, 0);
        const uint64_t size = size_of(core, session);
        if (size > largest) largest = size;
        total += size;
    }
    /* Clients are not to blame if they hold little, or if the memory of an aborted job is about to be freed. */
    if (total < core->config->memory_size / 64 || jobs_have_memory_to_free(&core->shard->jobs))
        return;
    /* The host adds the freed socket buffers to heap_size_max only after this iteration. */
    uint64_t heap_size_max = core->config->heap_size_max;
    LIST_EACH(struct session, session, sessions, all) {
        if (mem_used() <= heap_size_max) return;
        const uint64_t size = size_of(core, session);
        if (size < largest / 2 || size < CLIENT_SIZE_MIN) continue;
        heap_size_max += kernel_size_of(core, session);
        evict(core, session);
    }
}
