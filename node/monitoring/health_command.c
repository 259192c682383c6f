#include "node/monitoring/health_command.h"

#include "node/monitoring/health_inner.h"
#include "node/runtime/context.h"

/* Per round. Each probe wakes threads on two nodes, and a cluster may have dozens of idle shards. */
#define ROUTINE_COUNT_MAX 4u

struct health_commands *health_command_state(const struct core *core)
{
    return &core->health->commands;
}

/* Any node may lead by the time that a probe arrives, and release 0.5 would count it as a client's error. */
static bool is_known_to_all(const struct core *core)
{
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const struct peer *peer = &core->peers->list[i];
        if (peer->is_connected && !health_is_known_to(core, peer)) return false;
    }
    return true;
}

/* The other probes report a shard without a quorum or a route. */
static uint64_t reachable_shards(const struct core *core, const struct health_evidence *evidence)
{
    const struct health_node *node = core->health->node;
    uint64_t shards = node->report.served & 1;
    for (uint32_t id = 1; id < SHARDS_MAX; id++)
        shards |= (uint64_t)(node->routes[id].node != 0) << id;
    return shards & ~(evidence->failing | evidence->stuck);
}

void health_command_round(struct core *core, struct health_evidence *evidence)
{
    struct health_node *node = core->health->node;
    struct health_commands *commands = &core->health->commands;
    /* Nodes compare their results, so all must be recent. */
    uint64_t suspect = 0;
    for (uint32_t i = 1; i < evidence->count; i++) suspect |= evidence->reports[i]->unanswered;
    commands->enabled = is_known_to_all(core) ? reachable_shards(core, evidence) : 0;

    const uint32_t first = commands->next_shard;
    uint32_t routine_count = 0;
    for (uint32_t i = 0; i < SHARDS_MAX; i++) {
        const uint32_t id = (first + i) % SHARDS_MAX;
        const uint64_t bit = UINT64_C(1) << id;
        struct health_command *probe = &commands->probes[id];
        if ((commands->enabled & bit) == 0) continue;

        probe->age++;
        if (probe->has_failed) node->report.unanswered |= bit;
        if (probe->has_failed || (suspect & bit) != 0) {
            commands->due |= bit;
        } else if (probe->age >= HEALTH_IDLE_PROBE_MS / HEALTH_ROUND_MS &&
                   routine_count++ < ROUTINE_COUNT_MAX) {
            commands->due |= bit;
            commands->next_shard = id + 1;
        }
    }
    evidence->failing |= health_judge_unanswered(evidence, &node->state.verdict);
}
