#include "node/monitoring/undo_status.h"

#include "node/engine/shard.h"
#include "node/engine/slots/migration_record.h"
#include "node/monitoring/doctor.h"
#include "node/monitoring/events.h"
#include "node/monitoring/shard_view.h"
#include "node/replication/bus/topology.h"
#include "node/runtime/context.h"

#define RETRY_MS 10000u
#define REPORT_TTL_MS 10000u
#define JITTER_MS 1000u /* between the monotonic clock and the wall clock */
#define SKEW_MS 5000u   /* between the coordinator of a flush and the leader of a shard */

/* ---- one replica ----------------------------------------------------------------------------- */

/* Earlier changes of migrated slots are in the log of another shard, which may have been removed since. */
static void watch_migrations(struct shard *shard, struct undo_sampler *sampler)
{
    const struct keydir_entry *entry = keydir_find(store_keys(shard->store),
                                                   migration_record_key());
    struct migration_record record;
    if (entry == NULL || !migration_record_decode(keydir_info(entry).inline_value, &record)) return;
    if (record.id == sampler->migration_id && record.state == sampler->migration_state) return;
    sampler->migration_id = record.id;
    sampler->migration_state = record.state;
    sampler->floor_index = revision_index(keydir_info(entry).revision);
}

/* The end stays the same while it is a valid lower bound, so that an idle shard has nothing new to report. */
static void sample_grace(const struct core *core, const struct store_reach *reach,
                         uint64_t numbers[UNDO_NUMBERS])
{
    uint64_t *until_ms = &numbers[UNDO_NUMBER_GRACE_UNTIL_MS];
    const uint64_t end_ms = core->wall_ms + reach->grace_ms;
    if (reach->grace_index == 0) {
        *until_ms = 0;
    } else if (reach->grace_index != numbers[UNDO_NUMBER_GRACE_INDEX] ||
               *until_ms <= core->wall_ms || *until_ms > end_ms + JITTER_MS) {
        numbers[UNDO_NUMBER_GRACE_INDEX] = reach->grace_index;
        *until_ms = end_ms;
    }
}

static void sample_time(struct core *core, struct undo_sampler *sampler, uint64_t index)
{
    struct store *store = core->shard->store;
    uint64_t *numbers = sampler->numbers;
    uint64_t wall_ms = 0;
    sampler->records.is_background = true;
    enum err err = store_reach_time(store, &sampler->records, index, &wall_ms);
    /* The first entries of a cluster have no time. */
    while (err == OK && wall_ms == 0 && index < store_applied_index(store)) {
        sampler->floor_index = ++index;
        err = store_reach_time(store, &sampler->records, index, &wall_ms);
    }
    if (err == ERR_AGAIN) return;

    store_records_close(store, &sampler->records);
    sampler->retry_ms = err == OK ? 0 : core->now_ms + RETRY_MS;
    numbers[UNDO_NUMBER_SINCE_INDEX] = index;
    numbers[UNDO_NUMBER_SINCE_MS] = err != OK ? 0 : wall_ms != 0 ? wall_ms + 1 : core->wall_ms;
}

void undo_status_sample(struct core *core, struct undo_sampler *sampler)
{
    struct shard *shard = core->shard;
    uint64_t *numbers = sampler->numbers;
    const struct store_reach reach = store_reach(shard->store, core->now_ms);
    watch_migrations(shard, sampler);
    sample_grace(core, &reach, numbers);
    for (uint32_t i = 0; i < MANIFEST_RANGES_MAX; i++) {
        numbers[UNDO_NUMBER_RANGES + 2 * i] = reach.ranges[i].begin;
        numbers[UNDO_NUMBER_RANGES + 2 * i + 1] = reach.ranges[i].end;
    }

    if (!shard_ready(shard)) {
        undo_status_close(core, sampler);
        return;
    }
    const uint64_t index = reach.index > sampler->floor_index ? reach.index : sampler->floor_index;
    const bool is_current = numbers[UNDO_NUMBER_SINCE_MS] != 0 &&
                            numbers[UNDO_NUMBER_SINCE_INDEX] == index;
    if (!is_current && core->now_ms >= sampler->retry_ms) sample_time(core, sampler, index);
}

void undo_status_close(struct core *core, struct undo_sampler *sampler)
{
    store_records_close(core->shard->store, &sampler->records);
    sampler->numbers[UNDO_NUMBER_SINCE_MS] = 0;
}

/* ---- the cluster ----------------------------------------------------------------------------- */

static bool shard_exists(const struct core *core, uint32_t shard)
{
    const struct shard_map *map = topology_map(core);
    return shard == 0 ||
           (map != NULL && shard < SHARDS_MAX && map->shards[shard].state == SHARD_ACTIVE);
}

/* Returns the numbers of the leader of @shard, or NULL if they are unknown. */
static const uint64_t *numbers_of(const struct core *core, uint32_t shard)
{
    const uint64_t *numbers = NULL;
    if (shard == 0) {
        numbers = doctor_leader_undo(core);
    } else if (shard_view_leader_name(core, shard) != NULL) {
        const struct shard_report *report = shard_view_leader(core, shard);
        if (report != NULL && core->now_ms < report->received_ms + REPORT_TTL_MS)
            numbers = &report->numbers[SHARD_UNDO];
    }
    return numbers != NULL && numbers[UNDO_NUMBER_SINCE_MS] != 0 ? numbers : NULL;
}

/* @index is the last entry before the flush. */
static bool has_state_before(const uint64_t numbers[UNDO_NUMBERS], uint64_t index)
{
    for (uint32_t at = UNDO_NUMBER_RANGES; at < UNDO_NUMBERS; at += 2)
        if (numbers[at] <= index && index < numbers[at + 1]) return true;
    return false;
}

/* A shard that lost no keys starts no grace period, so the result is then PROTECTED without an end. */
static struct undo_flush_status judge_part(const struct core *core, const struct event *event)
{
    const uint32_t shard = event->flush.shard != EVENTS_NO_SHARD ? event->flush.shard : 0;
    const uint64_t index = revision_index(event->state + 1) - 1;
    if (event->flush.databases == 0) return (struct undo_flush_status){UNDO_FLUSH_UNKNOWN, 0};
    if (!shard_exists(core, shard)) return (struct undo_flush_status){UNDO_FLUSH_GONE, 0};
    const uint64_t *numbers = numbers_of(core, shard);
    if (numbers == NULL) return (struct undo_flush_status){UNDO_FLUSH_UNKNOWN, 0};

    /* A new shard can have the id of a removed one. Its entries are then newer than the flush. */
    const bool is_other_log = shard != 0 && index >= numbers[UNDO_NUMBER_SINCE_INDEX] &&
                              event->wall_ms + SKEW_MS < numbers[UNDO_NUMBER_SINCE_MS];
    if (is_other_log || !has_state_before(numbers, index))
        return (struct undo_flush_status){UNDO_FLUSH_GONE, 0};
    if (index >= numbers[UNDO_NUMBER_GRACE_INDEX])
        return (struct undo_flush_status){UNDO_FLUSH_PROTECTED, UINT64_MAX};
    if (numbers[UNDO_NUMBER_GRACE_UNTIL_MS] <= core->wall_ms)
        return (struct undo_flush_status){UNDO_FLUSH_UNPROTECTED, 0};
    return (struct undo_flush_status){UNDO_FLUSH_PROTECTED, numbers[UNDO_NUMBER_GRACE_UNTIL_MS]};
}

/* All shards report the time of the decision. */
static bool is_part_of(const struct event *event, const struct event *flush)
{
    return event->kind == EVENT_FLUSH && flush->flush.time_ms != 0 &&
           event->flush.time_ms == flush->flush.time_ms &&
           (event->flush.databases & flush->flush.databases) != 0;
}

struct undo_flush_status undo_status_of_flush(const struct core *core, const struct event *flush)
{
    const struct events *events = events_of(core);
    struct undo_flush_status status = judge_part(core, flush);
    for (uint32_t i = 0; i < events->count; i++) {
        if (!is_part_of(&events->list[i], flush)) continue;
        const struct undo_flush_status part = judge_part(core, &events->list[i]);
        if (part.state < status.state) status.state = part.state;
        if (part.until_ms < status.until_ms) status.until_ms = part.until_ms;
    }
    if (status.until_ms == UINT64_MAX) return (struct undo_flush_status){UNDO_FLUSH_UNPROTECTED, 0};
    return status;
}

const char *undo_status_flush_name(enum undo_flush_state state)
{
    static const char *const names[] = {[UNDO_FLUSH_GONE] = "gone",
                                        [UNDO_FLUSH_UNKNOWN] = "unknown",
                                        [UNDO_FLUSH_UNPROTECTED] = "unprotected",
                                        [UNDO_FLUSH_PROTECTED] = "protected"};
    return names[state];
}

static uint64_t since_ms_of(const struct core *core)
{
    uint64_t since_ms = 0;
    for (uint32_t shard = 0; shard < SHARDS_MAX; shard++) {
        if (!shard_exists(core, shard)) continue;
        const uint64_t *numbers = numbers_of(core, shard);
        if (numbers == NULL) return 0;
        if (numbers[UNDO_NUMBER_SINCE_MS] > since_ms) since_ms = numbers[UNDO_NUMBER_SINCE_MS];
    }
    return since_ms <= INT64_MAX ? since_ms : 0;
}

struct undo_status undo_status_get(const struct core *core)
{
    const struct events *events = events_of(core);
    struct undo_status status = {.since_ms = since_ms_of(core),
                                 .flush_status.state = UNDO_FLUSH_UNKNOWN,
                                 .interrupted = findings_find(doctor_unfiltered(core),
                                                              doctor_code(DOCTOR_UNDO_INTERRUPTED),
                                                              "")};
    for (uint32_t i = 0; i < events->count; i++) {
        const struct event *event = &events->list[i];
        if (event->kind != EVENT_FLUSH) continue;
        if (status.flush == NULL || events_flush_ms(event) >= events_flush_ms(status.flush))
            status.flush = event;
    }
    if (status.flush != NULL) status.flush_status = undo_status_of_flush(core, status.flush);
    return status;
}
