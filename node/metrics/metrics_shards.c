/* metrics_shards.c - the values of the Shards, Contention and Keyspace sections. */
#include <inttypes.h>
#include <stdio.h>

#include "node/engine/shard.h"
#include "node/metrics/metrics_series.h"
#include "node/monitoring/autopilot_view.h"
#include "node/monitoring/shard_view.h"
#include "node/replication/bus/shard_status.h"
#include "node/replication/bus/topology.h"
#include "node/replication/discovery/slot_share.h"
#include "node/replication/membership/member_shards.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "node/session/session.h"
#include "node/session/user.h"

static void set_series(struct metric_series *series, uint32_t shard, uint64_t value)
{
    (void)snprintf(series->digits, sizeof series->digits, "%u", shard);
    series->name = series->digits;
    series->value = value;
}

bool metrics_of_shard(struct core *core, uint32_t at, struct metric_series *series)
{
    const struct shard_map *map = topology_map(core);
    if (map == NULL || at >= SHARDS_MAX) return false;
    if (map->shards[at].state != SHARD_ACTIVE) return true;
    const struct shard_report *report = shard_view_leader(core, at);
    const bool has_leader = shard_view_leader_name(core, at) != NULL;
    if (series->column == SHARD_IS_LEADER) {
        set_series(series, at, has_leader);
    } else if (report != NULL && (has_leader || series->column != SHARD_VOTERS_IN_SYNC)) {
        set_series(series, at, report->numbers[series->column]);
    }
    return true;
}

bool metrics_of_replica(struct core *core, uint32_t at, struct metric_series *series)
{
    if (topology_map(core) == NULL || at >= SHARDS_MAX) return false;
    const struct shard_view_entry *entry = shard_view_local(core, at);
    if (entry != NULL) set_series(series, at, entry->local.numbers[series->column]);
    return true;
}

void metrics_list_shards(struct core *core, struct buf *out)
{
    const struct shard_map *map = topology_map(core);
    for (uint32_t id = 0; map != NULL && id < SHARDS_MAX; id++) {
        if (map->shards[id].state == SHARD_ABSENT) continue;
        const struct shard_report *report = shard_view_leader(core, id);
        const struct shard_view_entry *own = shard_view_local(core, id);
        const char *leader = shard_view_leader_name(core, id);
        buf_printf(out, "shard%u:leader=%s,role=%s", id, leader != NULL ? leader : "",
                   own == NULL                                ? "none"
                   : own->local.numbers[SHARD_IS_LEADER] != 0 ? "leader"
                                                              : "follower");
        if (report != NULL)
            buf_printf(out,
                       ",replicas=%" PRIu64 ",in_sync=%" PRIu64 ",keys=%" PRIu64 ",bytes=%" PRIu64,
                       report->numbers[SHARD_VOTERS],
                       leader != NULL ? report->numbers[SHARD_VOTERS_IN_SYNC] : 0,
                       report->numbers[SHARD_KEYS], report->numbers[SHARD_DATA_SIZE]);
        buf_text(out, "\r\n");
    }
}

enum activity {
    ACTIVITY_OFF,
    ACTIVITY_PAUSED,
    ACTIVITY_IDLE,
    ACTIVITY_WORKING,
    ACTIVITY_BLOCKED,
    ACTIVITY_COUNT
};
static const char *const activities[ACTIVITY_COUNT] = {"off", "paused", "idle", "working",
                                                       "blocked"};

/* The controller reports its step only as text, in which every wait begins with the same word. */
static enum activity autopilot_activity(const struct core *core)
{
    const enum autopilot_mode mode = autopilot_view_mode(core);
    const struct shard_map *map = topology_map(core);
    const struct shard_view *view = core->sharding->view;
    const struct slice step = slice_text(view != NULL ? view->controller_step : "");
    if (mode != AUTOPILOT_ON) return mode == AUTOPILOT_OFF ? ACTIVITY_OFF : ACTIVITY_PAUSED;
    if (!member_shards_exist(map)) return ACTIVITY_IDLE;
    if (map->operation.is_running || slice_equal(step, slice_text("wait for the last action")))
        return ACTIVITY_WORKING;
    if (slice_has_prefix(step, slice_text("nothing to do"))) return ACTIVITY_IDLE;
    return step.size == 0 || slice_has_prefix(step, slice_text("wait")) ? ACTIVITY_BLOCKED
                                                                        : ACTIVITY_WORKING;
}

bool metrics_of_autopilot(struct core *core, uint32_t at, struct metric_series *series)
{
    if (topology_map(core) == NULL || at >= ACTIVITY_COUNT) return false;
    series->name = activities[at];
    series->value = autopilot_activity(core) == at;
    return true;
}

/* Escapes everything that clients treat as a separator in INFO. */
static void put_key_name(struct buf *out, struct slice name)
{
    for (uint64_t i = 0; i < name.size; i++) {
        const uint8_t byte = name.data[i];
        const bool is_plain = byte > ' ' && byte <= '~' && strchr(",=\\", byte) == NULL;
        buf_printf(out, is_plain ? "%c" : "\\x%02x", byte);
    }
}

void metrics_list_contended_keys(const struct metrics *metrics, struct buf *out)
{
    const struct session *session = metrics->session;
    struct distributed_hot_key keys[DISTRIBUTED_HOT_KEYS];
    uint32_t count = 0;
    uint64_t steps = 0;
    for (uint32_t id = 0; session != NULL && id < SHARDS_MAX; id++) {
        shard_view_hot_keys(metrics->core, id, keys);
        for (const struct distributed_hot_key *hot = keys; hot < keys + DISTRIBUTED_HOT_KEYS;
             hot++) {
            if (hot->count == 0) continue;
            const struct slice name = slice_of(hot->name, hot->size);
            /* The ACL rules cannot be checked against a part of a name. */
            const bool is_truncated = hot->size == sizeof hot->name;
            if (!session->is_unrestricted &&
                (is_truncated || !user_sees_key(session->user, hot->database, name, &steps)))
                continue;
            buf_printf(out, "contended_key%u:shard=%u,db=%u,waits=%" PRIu64 ",key=", count++, id,
                       hot->database, hot->count);
            put_key_name(out, name);
            buf_text(out, is_truncated ? "...\r\n" : "\r\n");
        }
    }
}

/* Cluster clients add up the masters' numbers, so they see only this node's share, as with DBSIZE. */
static uint64_t visible_shards(struct core *core, const struct session *session)
{
    if (session == NULL || session->mode != CLIENT_MODE_CLUSTER) return UINT64_MAX;
    const struct slot_share share = slot_share_get(core);
    return share.is_partial ? share.shards : UINT64_MAX;
}

void metrics_list_databases(const struct metrics *metrics, struct buf *out)
{
    const uint64_t shards = visible_shards(metrics->core, metrics->session);
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        const struct shard_usage usage = shard_view_usage(metrics->core, database, shards);
        if (usage.key_count == 0) continue;
        const uint64_t now_ms = metrics->core->shard->now.wall_ms;
        buf_printf(out,
                   "db%u:keys=%" PRIu64 ",expires=%" PRIu64 ",avg_ttl=%" PRIu64
                   ",subexpiry=%" PRIu64 "\r\n",
                   database, usage.key_count, usage.expiring_count,
                   usage.mean_expiry_ms > now_ms ? usage.mean_expiry_ms - now_ms : 0,
                   usage.timer_count);
    }
}
