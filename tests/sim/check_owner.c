#include "tests/sim/check_owner.h"

#include <inttypes.h>

#include "storage/base/check.h"
#include "tests/sim/sim.h"
#include "tests/sim/sim_fault.h"

#define FLOOR_ORDINAL 0xFF00u /* A migrated key shows this position in the entry of its arrival. */

static struct check_epoch epoch_of(struct sim_shard *shard, uint32_t database, uint32_t slot)
{
    const struct ownership_state *state = &shard->owner.states[database];
    const struct ownership_segment *segment = ownership_state_segment(
        state, ownership_state_is_whole(state) ? 0 : slot);
    if (segment->floor_index == 0) return (struct check_epoch){.shard = shard, .end = UINT64_MAX};
    return (struct check_epoch){.shard = shard,
                                .offset = segment->revision_offset,
                                .floor = revision_of(segment->floor_index, FLOOR_ORDINAL),
                                .end = UINT64_MAX};
}

static struct check_epoch *last_epoch(const struct sim *sim)
{
    const struct buf *epochs = &sim->owners.epochs;
    return (struct check_epoch *)(epochs->data + epochs->size) - 1;
}

static void begin_epoch(struct sim *sim, struct sim_shard *shard)
{
    const struct check_epoch epoch = epoch_of(shard, 0, 0);
    buf_append(&sim->owners.epochs, &epoch, sizeof epoch);
}

void check_owner_init(struct sim *sim, struct sim_shard *shard)
{
    for (uint8_t i = 0; i < SPACE_DATABASES; i++) {
        CHECK(ownership_state_decode((struct slice){0}, shard->id, i, &shard->owner.states[i]));
        shard->owner.names[i] = i;
    }
    shard->owner.migration.is_clean = true;
    if (shard->id == 0) begin_epoch(sim, shard);
}

void check_owner_close(struct check_owner *owner)
{
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) ownership_state_close(&owner->states[i]);
}

static void check_exclusive(struct sim *sim, const struct sim_shard *shard, uint32_t database)
{
    const uint64_t *slots = shard->owner.states[database].record.slots;
    for (const struct sim_shard *other = sim->shards; other < sim->shards + sim->shard_count;
         other++) {
        const struct ownership_state *own = &shard->owner.states[database];
        const struct ownership_state *its = &other->owner.states[database];
        if (own->slot_count > 0 && its->slot_count > 0 &&
            !slot_rules_equal(&own->record.rules, &its->record.rules))
            sim_fail(sim, "shards %u and %u have different rules for database %u", shard->id,
                     other->id, database);
        for (uint32_t i = 0; other != shard && i < SLOT_COUNT / 64; i++) {
            if ((slots[i] & other->owner.states[database].record.slots[i]) != 0)
                sim_fail(sim, "shards %u and %u both own slots of database %u", shard->id,
                         other->id, database);
        }
    }
}

static void take_ownership(struct sim *sim, struct sim_shard *shard, uint64_t index,
                           struct slice key)
{
    const uint8_t database = key.data[sizeof OWNERSHIP_PREFIX - 1];
    struct ownership_state *state = &shard->owner.states[database];
    const bool was_whole = ownership_state_is_whole(state);
    const uint64_t version = state->version;
    ownership_state_close(state);
    CHECK(ownership_state_decode(key, shard->id, database, state));
    if (state->version == version) return;
    sim_note(sim, "entry %" PRIu64 ": %u slots of database %u%s", index, state->slot_count,
             database, state->record.is_split ? ", split" : "");
    check_exclusive(sim, shard, database);
    if (database != 0) return;
    sim->owners.version++;
    if (was_whole) last_epoch(sim)->end = revision_of(index, UINT16_MAX);
    if (ownership_state_is_whole(state)) begin_epoch(sim, shard);
}

static bool is_in_state(const struct sim *sim, uint64_t id, enum migration_state state)
{
    for (uint32_t i = 0; i < sim->shard_count; i++) {
        const struct migration_record *record = &sim->shards[i].owner.migration;
        if (record->id == id && record->state == state) return true;
    }
    return false;
}

static void take_migration(struct sim *sim, struct sim_shard *shard, uint64_t index,
                           struct slice value)
{
    struct migration_record *record = &shard->owner.migration;
    const struct migration_record before = *record;
    CHECK(migration_record_decode(value, record));
    if (record->id == before.id && record->state == before.state) return;
    const uint64_t id = record->id;
    const struct check_epoch epoch = epoch_of(shard, record->range.database, record->range.first);
    sim_note(sim, "entry %" PRIu64 ": migration %" PRIu64 " is in state %u, reason %u", index, id,
             record->state, record->reason);
    if (record->state == MIGRATION_RELEASED)
        sim->owners.released_revision = revision_of(index, 0) + epoch.offset;
    if (record->state == MIGRATION_OWNED &&
        epoch.floor + epoch.offset <= sim->owners.released_revision)
        sim_fail(sim, "migration %" PRIu64 " lowers the revisions of its slots", id);
    if ((is_in_state(sim, id, MIGRATION_RELEASED) || record->state == MIGRATION_DONE) &&
        !is_in_state(sim, id, MIGRATION_READY) && !is_in_state(sim, id, MIGRATION_OWNED))
        sim_fail(sim, "migration %" PRIu64 " is released, but its target has no complete copy", id);
    sim->counts.migrations += record->state == MIGRATION_OWNED;
    sim->counts.migrations_aborted += record->state == MIGRATION_ABORTED;
    sim_fault_migration(sim);
}

static void take_swap(struct sim *sim, struct check_owner *owner, const struct effect *effect)
{
    for (uint8_t name = 0; name < SPACE_DATABASES; name++) {
        uint8_t *before =
            &owner->names[effect->kind == EFFECT_PUT ? effect->value.data[name] : name];
        if (*before != name) sim_large_swap(sim, name);
        *before = name;
    }
}

void check_owner_effect(struct sim *sim, struct sim_shard *shard, uint64_t index,
                        const struct effect *effect)
{
    const struct migration_record *migration = &shard->owner.migration;
    if (effect->kind == EFFECT_FLUSH)
        sim_note(sim, "entry %" PRIu64 " flushes stored database %u", index,
                 space_database(effect->space));
    if (effect->kind == EFFECT_FLUSH && migration->state == MIGRATION_READY &&
        space_database(effect->space) == migration->stored_database)
        sim_fail(sim, "entry %" PRIu64 " flushes the complete copy of a migration", index);
    if (!reserved_in(effect->space, effect->key)) return;
    if (slice_equal(effect->key, reserved_databases())) take_swap(sim, &shard->owner, effect);
    if (effect->kind != EFFECT_PUT) return;
    if (slice_equal(effect->key, migration_record_key())) {
        take_migration(sim, shard, index, effect->value);
    } else if (ownership_is_key(effect->key) && !slice_equal(effect->key, ownership_marker_key())) {
        take_ownership(sim, shard, index, effect->key);
    }
}

bool check_owner_shows(const struct sim_shard *shard, const struct effect *effect)
{
    const struct check_owner *owner = &shard->owner;
    const struct ownership_state *state =
        &owner->states[owner->names[space_database(effect->space)]];
    if (effect->kind == EFFECT_FLUSH) return state->slot_count > 0;
    return !space_has_elements(effect->space) && ownership_has_key(&state->record, effect->key);
}

bool check_owner_has(const struct sim_shard *shard, const char *key)
{
    return ownership_has_key(&shard->owner.states[0].record, slice_text(key));
}

struct check_epoch check_owner_epoch(struct sim *sim, const char *key)
{
    for (uint32_t i = 0; i < sim->shard_count; i++) {
        if (check_owner_has(&sim->shards[i], key))
            return epoch_of(
                &sim->shards[i], 0,
                slot_rules_place(&sim->shards[i].owner.states[0].record.rules, slice_text(key)));
    }
    return (struct check_epoch){0};
}

struct check_epoch check_owner_epoch_at(const struct sim *sim, uint64_t revision)
{
    const struct check_epoch *epoch = last_epoch(sim);
    while (epoch->floor + epoch->offset > revision) epoch--;
    return *epoch;
}
