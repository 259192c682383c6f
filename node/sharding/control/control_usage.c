/* control_usage.c - collects the keys and bytes of each shard and database on demand, so idle shards send nothing. */
#include "node/engine/databases.h"
#include "node/engine/memory/budget.h"
#include "node/engine/slots/ownership.h"
#include "node/monitoring/shard_view.h"
#include "node/sharding/control/control_inner.h"
#include "storage/store_space.h"

#define TIMEOUT_MS 1000u /* A shard that does not reply keeps its last known usage. */

static uint64_t index_size(const struct shard *shard, uint32_t database)
{
    const struct spaces *spaces = store_spaces(shard->store);
    const uint32_t stored = databases_stored(shard, database);
    const struct keydir *keys = spaces->keydirs[space_of_keys(stored)];
    const struct keydir *elements = spaces->keydirs[space_of_elements(stored)];
    return (keys != NULL ? keydir_used(keys) : 0) + (elements != NULL ? keydir_used(elements) : 0);
}

struct control_usage control_usage_measure(struct core *core)
{
    const struct store_held_flushes flushes = store_held_flushes(core->shard->store);
    struct control_usage usage = {.flush_spare_size = flushes.spare_size,
                                  .flush_left_ms = flushes.left_ms};
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        const struct budget_usage used = budget_usage(core->shard, database);
        usage.key_counts[database] = used.key_count;
        usage.sizes[database] = used.key_count > 0 ? used.size : 0;
        if (used.key_count > 0) usage.index_sizes[database] = index_size(core->shard, database);
        usage.cross_slot_counts[database] = ownership_cross_slot_count(core->shard, database);
        if (shard_view_usage(core, database, 1ull << core->shard->id).expiring_count == 0)
            usage.persistent_databases |= 1u << database;
        usage.flushed_databases |=
            (flushes.databases >> databases_stored(core->shard, database) & 1) << database;
    }
    return usage;
}

void control_usage_reply(struct core *core, struct bus_address to, uint64_t round)
{
    const struct control_usage usage = control_usage_measure(core);
    struct buf body = {0};
    buf_u64(&body, round);
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        buf_u64(&body, usage.key_counts[database]);
        buf_u64(&body, usage.sizes[database]);
        buf_u64(&body, usage.cross_slot_counts[database]);
    }
    for (uint32_t database = 0; database < SPACE_DATABASES; database++)
        buf_u64(&body, usage.index_sizes[database]);
    buf_u16(&body, (uint16_t)usage.flushed_databases);
    buf_u64(&body, usage.flush_spare_size);
    buf_u64(&body, usage.flush_left_ms);
    buf_u16(&body, (uint16_t)usage.persistent_databases);
    control_send(core, to, CONTROL_USAGE, buf_slice(&body));
    buf_close(&body);
}

void control_usage_receive(struct core *core, uint32_t shard, struct reader *reader)
{
    struct control_root *root = control_of(core)->root;
    struct control_usage usage = {.round = reader_u64(reader)};
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        usage.key_counts[database] = reader_u64(reader);
        usage.sizes[database] = reader_u64(reader);
        usage.cross_slot_counts[database] = reader_u64(reader);
    }
    for (uint32_t database = 0; reader->at < reader->end && database < SPACE_DATABASES; database++)
        usage.index_sizes[database] = reader_u64(reader);
    if (reader->at < reader->end) {
        usage.flushed_databases = reader_u16(reader);
        usage.flush_spare_size = reader_u64(reader) & INT64_MAX;
        usage.flush_left_ms = reader_u64(reader) & INT64_MAX;
    }
    if (reader->at < reader->end) usage.persistent_databases = reader_u16(reader);
    if (!reader->bad && usage.round > root->usage[shard].round && usage.round <= root->usage_round)
        root->usage[shard] = usage;
}

bool control_usage_refresh(struct core *core, uint64_t *round, uint64_t *until_ms)
{
    if (core->sharding->map == NULL) return true;
    struct control_root *root = control_of(core)->root;
    const bool is_new = *round == 0;
    bool is_complete = true;
    if (is_new) {
        *round = ++root->usage_round;
        *until_ms = core->now_ms + TIMEOUT_MS;
    }
    for (uint32_t id = 0; id < SHARDS_MAX; id++) {
        const struct bus_address address = shard_status_address(core, id);
        if (core->sharding->map->shards[id].state != SHARD_ACTIVE) {
            root->usage[id] = (struct control_usage){.round = root->usage_round};
        } else if (address.node != 0) {
            if (is_new) control_send_number(core, address, CONTROL_USAGE_REQUEST, *round);
            is_complete &= root->usage[id].round >= *round;
        }
    }
    if (!is_complete && core->now_ms < *until_ms) return false;
    *round = 0;
    return true;
}
