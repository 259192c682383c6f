#include "node/commands/spikes.h"

#include "node/core_inner.h"
#include "node/insight/stalls.h"
#include "storage/base/check.h"
#include "storage/store_disk.h"

static const struct {
    const char *name;
    const char *advice;
} kinds[SPIKE_KINDS] = {
    [SPIKE_BLOCKED] = {"blocked", "The node got no processor, or a call of the system did not "
                                  "return: look at what else runs on the machine, at swapping and "
                                  "at the disk."},
    [SPIKE_COMMAND] = {"command",
                       "SLOWLOG GET tells which commands it were: ask for less at once."},
    [SPIKE_DISK_SYNC] = {"disk-sync", "The disk took long to write the log: look at what else uses "
                                      "it; kvctl leader transfer moves writes to another node. If "
                                      "blocked took as long, it was the process that stood still."},
    [SPIKE_FAST_COMMAND] = {"fast-command", "SLOWLOG GET tells which commands it were: their "
                                            "values are large, or they name many keys."},
    [SPIKE_NO_LEADER] = {"no-leader", "Clients waited for an election: look for nodes that "
                                      "stopped and at the network between them."},
    [SPIKE_TURN] = {"turn", "All clients of this node waited meanwhile: look for slow commands and "
                            "large values."},
};

const char *spikes_name(enum spike_kind kind)
{
    return kinds[kind].name;
}

const char *spikes_advice(enum spike_kind kind)
{
    return kinds[kind].advice;
}

const struct spike *spikes_at(const struct spike_series *series, uint32_t at)
{
    CHECK(at < series->count);
    return &series->samples[(series->next + SPIKES_SAMPLES - series->count + at) % SPIKES_SAMPLES];
}

APART void spikes_add(struct core *core, enum spike_kind kind, uint64_t ms)
{
    struct spike_series *series = &core->spikes.series[kind];
    const uint64_t threshold_ms = core->config->latency_threshold_ms;
    const uint64_t wall_s = core->wall_ms / 1000;
    if (threshold_ms == 0 || ms < threshold_ms) return;
    if (ms > series->max_ms) series->max_ms = ms;
    struct spike *last = &series->samples[(series->next + SPIKES_SAMPLES - 1) % SPIKES_SAMPLES];
    if (series->count > 0 && last->wall_s == wall_s) {
        if (ms > last->ms) last->ms = ms;
        return;
    }
    series->samples[series->next] = (struct spike){.wall_s = wall_s, .ms = ms};
    series->next = (series->next + 1) % SPIKES_SAMPLES;
    if (series->count < SPIKES_SAMPLES) series->count++;
}

void spikes_turn(struct core *core)
{
    struct spikes *spikes = &core->spikes;
    const struct latency *writes = store_write_latency(core->shard.store);
    if (writes->count != spikes->write_count) { /* One write is under way at a time. */
        spikes->write_count = writes->count;
        spikes_add(core, SPIKE_DISK_SYNC, writes->last_us / 1000);
        if (writes->last_us >= 1000) stalls_note(core, STALL_DISK, writes->last_us / 1000);
    }
    if (!leader_in_reach(core)) {
        /* At a start there was none before, either. */
        if (spikes->was_led && spikes->leaderless_ms == 0) spikes->leaderless_ms = core->now_ms;
        return;
    }
    if (spikes->leaderless_ms != 0) {
        spikes_add(core, SPIKE_NO_LEADER, core->now_ms - spikes->leaderless_ms);
    }
    spikes->leaderless_ms = 0;
    spikes->was_led = true;
}
