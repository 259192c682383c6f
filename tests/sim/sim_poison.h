/* sim_poison.h - stands in for the host's announcement of a request that crashes or occupies a core. */
#ifndef KV_TESTS_SIM_SIM_POISON_H
#define KV_TESTS_SIM_SIM_POISON_H

#include "node/commands/command.h"
#include "node/replication/forwarding/poison.h"
#include "node/server/core_inner.h"
#include "tests/sim/sim.h"

static inline void sim_poison_encode(const char *key, bool is_suspect,
                                     uint8_t bytes[POISON_ENTRY_SIZE])
{
    const struct slice args[] = {slice_text("get"), slice_text(key)};
    const struct fingerprint fingerprint = fingerprint_of(
        (struct fingerprint_request){command_find(args[0]), args, 2});
    poison_encode(&fingerprint, is_suspect, bytes);
}

/* Blames GET @key. */
static inline void sim_poison_announce(struct core *core, const char *key, bool is_suspect)
{
    uint8_t bytes[POISON_ENTRY_SIZE];
    sim_poison_encode(key, is_suspect, bytes);
    for (uint32_t i = 0; i < core->peers->count; i++) {
        struct peer *peer = &core->peers->list[i];
        if (peer->level >= WIRE_LEVEL_FINALIZE &&
            peer_send(core->peers, peer, WIRE_POISON, slice_of(bytes, sizeof bytes)))
            core_flush_peer(core, peer);
    }
}

#endif
