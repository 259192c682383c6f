/* scenario_routing.h - an outdated routing table, without the timing of a real cutover. */
#ifndef KV_TESTS_SIM_SCENARIO_ROUTING_H
#define KV_TESTS_SIM_SCENARIO_ROUTING_H

#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "node/sharding/router/router_inner.h"
#include "tests/sim/sim.h"

/* Node 0 sends the next command on @key of database 0 to @shard, which does not own it. */
static inline void scenario_misroute(struct sim *sim, const char *key, uint8_t shard)
{
    struct router *router = sim->nodes[0].core->sharding->router;
    const uint16_t slot = (uint16_t)slot_rules_place(router->rules[0], slice_text(key));
    router_table_learn(router, (struct slot_range){.first = slot, .last = slot}, shard);
}

#endif
