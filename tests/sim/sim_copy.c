#include "tests/sim/sim_copy.h"

#include <stdio.h>

#include "node/replication/peering.h"
#include "node/runtime/context.h"
#include "raft/handshake.h"
#include "tests/sim/sim.h"

struct link *sim_copy_greet(struct sim_node *original, struct sim_node *to, const char *address)
{
    struct link *link = core_link_open(to->core, NULL);
    if (link == NULL) return NULL;

    struct buf hello = {0};
    peering_prepare_handshake(original->core);
    struct peers copy = *original->core->peers;
    copy.self_past[0] = copy.self.start_id;
    copy.self_past_count = 1;
    copy.self.incarnation++;
    copy.self.start_id ^= 2;
    (void)snprintf(copy.self.peer_address, sizeof copy.self.peer_address, "%s", address);
    handshake_write(&copy, to->core->peers->self.node_id, WIRE_HELLO, &hello);

    const uint64_t refused = to->core->stats.links_refused;
    core_link_bytes(to->core, link, hello.data, hello.size);
    buf_close(&hello);
    sim_wake(to->sim, to->id);
    return to->core->stats.links_refused == refused ? link : NULL;
}

void sim_copy_boot(struct sim *sim)
{
    const bool has_wildcard = sim_chance(sim, 500);
    for (uint64_t id = sim_below(sim, sim->node_count); id < sim->core_count;
         id += sim->node_count) {
        struct sim_node *original = &sim->nodes[id];
        for (uint32_t i = 0; original->core != NULL && i < sim->node_count; i++) {
            struct sim_node *to = sim_core(sim, original->shard_id, i);
            if (to == original || to->core == NULL || sim_node_frozen(to)) continue;
            struct link *link = sim_copy_greet(
                original, to, has_wildcard ? original->core->peers->self.peer_address : "copy:1");
            if (link == NULL) continue;
            if (link->from != 0)
                sim_fail(sim, "n%u accepts a copy of n%u", i + 1, original->number + 1);
            core_link_closed(to->core, link);
        }
    }
}
