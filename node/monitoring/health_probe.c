/* health_probe.c - a replica takes the steps of a client's linearizable read: it gets a read index from the leader,
 * which needs a quorum for that, and it reads from the disk. */
#include "node/engine/shard.h"
#include "node/monitoring/health_inner.h"
#include "node/replication/leader.h"
#include "node/replication/readindex.h"
#include "node/runtime/context.h"
#include "storage/store_disk.h"
#include "storage/store_probe.h"

#define TIMEOUT_MS 2000u
#define SUSPECT_READ_US 10000u
#define WRITES_KEPT_MS 60000u

/* Writes are only observed, because an idle cluster should not write. */
static void sample_writes(const struct core *core, struct health_probe *probe)
{
    const struct latency *writes = store_write_latency(core->shard->store);
    /* The totals restart when the store is reopened. */
    if (writes->count > probe->write_count && writes->sum_us >= probe->write_us) {
        const uint64_t us = (writes->sum_us - probe->write_us) /
                            (writes->count - probe->write_count);
        health_series_add(&probe->writes, us, us);
        probe->written_ms = core->now_ms;
    }
    probe->write_count = writes->count;
    probe->write_us = writes->sum_us;
    if (core->now_ms >= probe->written_ms + WRITES_KEPT_MS)
        memset(probe->writes.samples_us, 0, sizeof probe->writes.samples_us);
}

static void begin(struct core *core, struct health_probe *probe)
{
    probe->begun_ms = core->now_ms;
    probe->is_reading = probe->is_unreported = true;
    store_probe_begin(core->shard->store, core->now_ms);
    sample_writes(core, probe);

    if (probe->ticket != 0) return;
    if (!leader_serves(core, NULL)) {
        probe->is_confirmed = false;
        return;
    }
    /* A client's read waits for the quorum check before it, which takes long between regions. */
    if (probe->is_confirmed && core->now_ms < probe->ticket_ms + HEALTH_IDLE_PROBE_MS) return;

    /* A new round would have to queue, and the clients that join it would inherit its timeout. */
    const struct readindex *reads = core->readindex;
    probe->ticket = reads->is_in_flight ? reads->launched : readindex_want(core);
    probe->ticket_ms = core->now_ms;
}

static void poll_read_index(const struct core *core, struct health_probe *probe)
{
    uint64_t index = 0;
    if (replica_leader(core->shard->replica) == 0) probe->is_confirmed = false;
    if (probe->ticket == 0) return;

    const enum readindex_state state = readindex_get(core, probe->ticket, &index);
    if (state == READINDEX_WAITS && core->now_ms < probe->ticket_ms + TIMEOUT_MS) return;
    probe->is_confirmed = state == READINDEX_OK;
    probe->ticket = 0;
}

/* A node may have dozens of idle shards, and each probe wakes all replicas. */
static uint64_t interval_ms(const struct core *core, const struct health_probe *probe)
{
    const bool is_idle = core->shard->id != 0 && core->active_ms < probe->begun_ms;
    return is_idle && probe->is_confirmed && !probe->is_suspect ? HEALTH_IDLE_PROBE_MS
                                                                : HEALTH_ROUND_MS;
}

bool health_probe_tick(struct core *core, struct health_result *result)
{
    struct health_probe *probe = &core->health->probe;
    const struct store_probe_result disk = store_probe_poll(core->shard->store, core->now_ms);
    if (probe->begun_ms == 0) probe->begun_ms = core->now_ms;
    poll_read_index(core, probe);
    if (probe->is_reading && !disk.is_pending) {
        probe->is_reading = false;
        if (disk.read_us != 0) health_series_add(&probe->reads, disk.read_us, disk.read_us);
    }

    const bool is_pending = probe->is_reading || probe->ticket != 0;
    probe->is_suspect = is_pending || disk.has_failed || disk.read_us >= SUSPECT_READ_US;
    const bool is_due = core->now_ms >= probe->begun_ms + interval_ms(core, probe);
    const bool reports = probe->is_unreported && (is_due || !is_pending);
    if (reports) {
        /* A replica that recovers its data has its own findings and rules for readiness. */
        const bool is_running = core->stage == CORE_RUNNING && readindex_can_apply(core);
        *result = (struct health_result){.reads = health_series_get(&probe->reads),
                                         .writes = health_series_get(&probe->writes),
                                         .transfer_count = core->health->transfer_count,
                                         .is_served = probe->is_confirmed,
                                         .is_unreadable = disk.has_failed,
                                         .is_running = is_running};
        const uint64_t count = core->shard->read_count + core->shard->write_count;
        result->is_idle_leader = shard_ready(core->shard) && count == probe->command_count;
        probe->command_count = count;
        core->health->transfer_count = 0;
        probe->is_unreported = false;
    }
    if (is_due) begin(core, probe);
    return reports;
}
