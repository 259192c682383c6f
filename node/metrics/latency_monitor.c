#include "node/metrics/latency_monitor.h"

#include "node/engine/shard.h"
#include "node/monitoring/stalls.h"
#include "node/replication/leader.h"
#include "node/runtime/context.h"
#include "storage/base/check.h"
#include "storage/store_disk.h"

static const struct {
    const char *name;
    const char *advice;
} kinds[SPIKE_KINDS] = {
    [SPIKE_BLOCKED] = {"blocked", "The node got no CPU time or was blocked in a system call: check "
                                  "for other processes on the host, swapping and a slow disk."},
    [SPIKE_COMMAND] = {"command",
                       "SLOWLOG GET lists the commands: split them into smaller requests."},
    [SPIKE_DISK_SYNC] = {"disk-sync",
                         "Log writes were slow: check for other processes that use the disk; kvctl "
                         "leader transfer moves writes to another node. If the blocked event "
                         "lasted as long, the process was paused instead."},
    [SPIKE_FAST_COMMAND] = {"fast-command",
                            "SLOWLOG GET lists the commands: they have large values or many keys."},
    [SPIKE_NO_LEADER] =
        {"no-leader",
         "Clients waited for an election: check for stopped nodes and network problems."},
    [SPIKE_TURN] =
        {"turn",
         "All clients of this node were delayed: check for slow commands and large values."},
};

const char *latency_monitor_name(enum latency_event kind)
{
    return kinds[kind].name;
}

const char *latency_monitor_advice(enum latency_event kind)
{
    return kinds[kind].advice;
}

const struct spike *latency_monitor_at(const struct latency_series *series, uint32_t at)
{
    CHECK(at < series->count);
    return &series->samples[(series->next + LATENCY_MONITOR_SAMPLES - series->count + at) %
                            LATENCY_MONITOR_SAMPLES];
}

NOINLINE void latency_monitor_add(struct core *core, enum latency_event kind, uint64_t ms)
{
    struct latency_series *series = &core->latency_monitor->series[kind];
    const uint64_t threshold_ms = core->config->latency_threshold_ms;
    const uint64_t wall_s = core->wall_ms / 1000;
    if (threshold_ms == 0 || ms < threshold_ms) return;
    if (ms > series->max_ms) series->max_ms = ms;
    struct spike *last =
        &series->samples[(series->next + LATENCY_MONITOR_SAMPLES - 1) % LATENCY_MONITOR_SAMPLES];
    if (series->count > 0 && last->wall_s == wall_s) {
        if (ms > last->ms) last->ms = ms;
        return;
    }
    series->samples[series->next] = (struct spike){.wall_s = wall_s, .ms = ms};
    series->next = (series->next + 1) % LATENCY_MONITOR_SAMPLES;
    if (series->count < LATENCY_MONITOR_SAMPLES) series->count++;
}

void latency_monitor_turn(struct core *core)
{
    struct latency_monitor *latency_monitor = core->latency_monitor;
    const struct latency *writes = store_write_latency(core->shard->store);
    /* Only one log write is in progress at a time. */
    if (writes->count != latency_monitor->write_count) {
        latency_monitor->write_count = writes->count;
        latency_monitor_add(core, SPIKE_DISK_SYNC, writes->last_us / 1000);
        if (writes->last_us >= 1000) stalls_fsync(core, writes->last_us / 1000);
    }
    if (!leader_in_reach(core)) {
        /* The wait for the first leader after startup is not counted. */
        if (latency_monitor->had_leader && latency_monitor->leaderless_ms == 0)
            latency_monitor->leaderless_ms = core->now_ms;
        return;
    }
    if (latency_monitor->leaderless_ms != 0) {
        latency_monitor_add(core, SPIKE_NO_LEADER, core->now_ms - latency_monitor->leaderless_ms);
    }
    latency_monitor->leaderless_ms = 0;
    latency_monitor->had_leader = true;
}
