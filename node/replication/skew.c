#include "node/replication/skew.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/engine/shard.h"
#include "node/replication/leader.h"
#include "node/runtime/context.h"
#include "node/runtime/logger.h"

#define INTERVAL_MS 1000u
#define SKEW_MIN_MS 2000u /* a leader logs its clock once a second */
/* A new leader logs its clock first, and a node that was away learns of it with the entries that it missed. */
#define GRACE_MS 10000u
#define FIRST_MS 60000u
#define LAST_MS 3600000u

void skew_describe(const struct core *core, char *text, uint64_t size)
{
    const struct skew *skew = core->skew;
    text[0] = 0;
    if (skew->since_ms == 0 || core->now_ms < skew->since_ms + GRACE_MS) return;
    const bool leads = core->shard->was_ready;
    (void)snprintf(text, size, "its clock is %" PRIu64 " s %s that of the %s%s",
                   (skew->apart_ms + 500) / 1000, skew->is_behind ? "behind" : "ahead of",
                   leads ? "other members" : "leader, ",
                   leads ? "" : peers_name(core->peers, replica_leader(core->shard->replica)));
}

void skew_turn(struct core *core)
{
    struct skew *skew = core->skew;
    char text[160];
    if (core->now_ms < skew->look_ms) return;
    skew->look_ms = core->now_ms + INTERVAL_MS;
    const uint64_t local_ms = core->wall_ms;
    const bool has_leader = core->stage == CORE_RUNNING && core->shard->replica != NULL &&
                            (leader_peer(core) != NULL || core->shard->was_ready);
    const uint64_t cluster_ms = has_leader ? core->shard->now.wall_ms : local_ms;
    skew->is_behind = local_ms < cluster_ms;
    skew->apart_ms = skew->is_behind ? cluster_ms - local_ms : local_ms - cluster_ms;
    if (skew->apart_ms < SKEW_MIN_MS) {
        if (skew->is_logged)
            logger_write(core, CONFIG_WARN, "clocks_agree", "the clocks agree again");
        skew->is_logged = false;
        skew->since_ms = 0;
        return;
    }
    if (skew->since_ms == 0) skew->since_ms = core->now_ms;
    skew_describe(core, text, sizeof text);
    if (text[0] == 0 || !log_backoff_due(&skew->log_backoff, core->now_ms, FIRST_MS, LAST_MS))
        return;
    skew->is_logged = true;
    logger_write(core, CONFIG_WARN, "clocks_apart",
                 "this node: %s: correct the wrong clock (NTP): if most clocks are wrong, keys "
                 "expire too early or too late",
                 text);
}
