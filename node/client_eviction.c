#include "node/client_eviction.h"

#include <inttypes.h>

#include "node/clients/push.h"
#include "node/commands/server/cmd_discovery.h"
#include "node/commands/txn.h"
#include "node/session/buffers.h"
#include "node/shard/shard.h"
#include "node/util/context.h"
#include "node/util/counters.h"
#include "node/util/logger.h"
#include "storage/base/mem.h"

#define CLIENT_SIZE_MIN (16u * KIB) /* A smaller client is never evicted. */

static uint64_t size_of(const struct session *session)
{
    if (session->no_evict) return 0;
    return buffers_size(session) + txn_size(session) + push_held_size(session->push);
}

static bool is_over(const struct core *core)
{
    return mem_used() > core->config->heap_size_max;
}

static void evict(struct core *core, struct session *session)
{
    core->stats.evicted_clients++;
    logger_write(core, CONFIG_WARN, "client_closed",
                 "client %s has %" PRIu64
                 " bytes in its buffers: evicted because the node has reached memory-limit",
                 session->address, size_of(session));
    cmd_client_close(core, session);
}

COLD void client_eviction_run(struct core *core, struct list *sessions, struct list *proxies)
{
    uint64_t largest = 0;
    uint64_t total = 0;
    LIST_EACH(struct session, proxy, proxies, all) (void)buffers_reclaim(proxy, 0);
    LIST_EACH(struct session, session, sessions, all) {
        if (buffers_reclaim(session, 0) && session->txn == NULL) continue;
        const uint64_t size = size_of(session);
        if (size > largest) largest = size;
        total += size;
    }
    /* Clients are not to blame if they hold little, or if the memory of an aborted job is about to be freed. */
    if (total < core->config->memory_size / 64 || jobs_have_memory_to_free(&core->shard->jobs))
        return;
    LIST_EACH(struct session, session, sessions, all) {
        if (!is_over(core)) return;
        if (size_of(session) >= largest / 2 && size_of(session) >= CLIENT_SIZE_MIN)
            evict(core, session);
    }
}
