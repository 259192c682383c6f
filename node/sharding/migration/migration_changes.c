#include "node/sharding/migration/migration_changes.h"

#include "node/engine/pins.h"
#include "node/engine/shard.h"
#include "storage/base/check.h"

#define SLICE_EFFECTS 16384u /* More than an event loop iteration usually applies. */
#define EXPIRY_COST 1u       /* Marks a key of which only the expiry has changed. */

void migration_changes_init(struct migration_changes *changes, struct shard *shard)
{
    *changes = (struct migration_changes){
        .index = store_applied_index(shard->store),
        .scanned_index = UINT64_MAX,
        .paused_index = UINT64_MAX,
        .keys = {keydir_create(shard->storage_id), keydir_create(shard->storage_id)}};
}

void migration_changes_close(struct migration_changes *changes, struct shard *shard)
{
    store_records_close(shard->store, &changes->records);
    keydir_destroy(changes->keys[0]);
    keydir_destroy(changes->keys[1]);
    buf_close(&changes->next);
    *changes = (struct migration_changes){0};
}

static uint64_t cost_of(const struct keydir_entry *entry)
{
    return entry->revision == EXPIRY_COST ? migration_chunk_cost(1, 0) : entry->revision;
}

static void mark(struct migration_changes *changes, const struct effect *effect)
{
    struct keydir *keys = changes->keys[space_has_elements(effect->space)];
    const struct keydir_entry *before = keydir_find(keys, effect->key);
    if (before != NULL && effect->kind == EFFECT_EXPIRE_AT) return;
    if (before != NULL) {
        CHECK(changes->cost >= cost_of(before));
        changes->cost -= cost_of(before);
    }
    /* After the scan, the target has the value of every key that is not in the set. */
    const bool is_expiry = effect->kind == EFFECT_EXPIRE_AT &&
                           changes->index > changes->scanned_index;
    const uint64_t cost = migration_chunk_cost(1, is_expiry ? 0 : effect_size(effect));
    changes->cost += cost;
    keydir_put(keys, effect->key, (struct slice){0}, 0, is_expiry ? EXPIRY_COST : cost, 0,
               (struct place){0}, NULL);
}

/* False if the database was flushed. */
static bool examine(struct migration_changes *changes, const struct slot_rules *rules,
                    const struct migration_record *record, struct effect_walk *walk)
{
    struct effect effect;
    while (effect_walk_next_checked(walk, &effect)) {
        if (migration_keys_is_once(effect.space, effect.key)) {
            if (effect.kind == EFFECT_PUT && changes->index <= changes->paused_index)
                mark(changes, &effect);
        } else if (effect_is_change(effect.kind) &&
                   space_database(effect.space) == record->stored_database) {
            if (effect.kind == EFFECT_FLUSH) return false;
            if (migration_keys_in_range(rules, record->range, effect.space, effect.key))
                mark(changes, &effect);
        }
    }
    return true;
}

enum migration_reason migration_changes_follow(struct migration_changes *changes,
                                               struct shard *shard,
                                               const struct migration_record *record)
{
    const uint64_t applied = store_applied_index(shard->store);
    for (uint32_t count = 0; changes->index < applied && count < SLICE_EFFECTS; count++) {
        struct record entry;
        struct place place;
        struct effect_walk walk;
        const enum err err = store_records_read(shard->store, &changes->records, changes->index + 1,
                                                applied, &entry, &place);
        if (err == ERR_AGAIN) break;
        if (err != OK) return err == ERR_NOT_FOUND ? MIGRATION_BACKLOG : MIGRATION_UNREADABLE;
        changes->index++;
        if (entry.type != RECORD_COMMAND) continue;
        effect_walk_open(&walk, entry.payload);
        if (!examine(changes, migration_keys_rules(shard, record->range), record, &walk))
            return MIGRATION_FLUSHED;
        count += walk.count;
    }
    return MIGRATION_NO_REASON;
}

static void add_current(struct migration_chunk *chunk, struct shard *shard, uint16_t space,
                        const struct keydir_entry *dirty)
{
    struct effect effect = {.kind = EFFECT_DELETE, .space = space, .key = keydir_entry_key(dirty)};
    const struct keydir_entry *entry = spaces_find(store_spaces(shard->store), space, effect.key);
    if (entry == NULL) {
        /* The floor covers KV.ONCE records that are gone. */
        if (!effect_is_internal(&effect)) migration_chunk_add(chunk, effect);
    } else if (dirty->revision == EXPIRY_COST &&
               keydir_entry_value_size(entry) > LOCK_OWNER_SIZE_MAX) {
        effect.kind = EFFECT_EXPIRE_AT;
        effect.expiry_ms = keydir_info(entry).expiry_ms;
        migration_chunk_add(chunk, effect);
    } else {
        migration_chunk_add_entry(chunk, shard, space, entry);
    }
}

/* Goes round the set, so that hot keys do not starve the others. */
void migration_changes_drain(struct migration_changes *changes, struct shard *shard,
                             uint32_t stored_database, struct migration_chunk *chunk)
{
    while (changes->cost > 0 && !migration_chunk_is_full(chunk)) {
        struct keydir_cursor cursor;
        struct keydir *keys = changes->keys[changes->current];
        const struct keydir_entry *dirty = keydir_seek(keys, buf_slice(&changes->next), &cursor);
        changes->next.size = 0;
        if (dirty == NULL) {
            /* With a cost but no keys, this loop would not end. */
            CHECK(keydir_count(changes->keys[0]) + keydir_count(changes->keys[1]) > 0);
            changes->current ^= 1;
            continue;
        }
        const struct slice key = keydir_entry_key(dirty);
        const uint16_t space = changes->current == 1 ? space_of_elements(stored_database)
                               : reserved_key(key)   ? RESERVED_SPACE
                                                     : space_of_keys(stored_database);
        add_current(chunk, shard, space, dirty);
        CHECK(changes->cost >= cost_of(dirty));
        changes->cost -= cost_of(dirty);
        buf_append(&changes->next, key.data, key.size);
        CHECK(keydir_remove(keys, buf_slice(&changes->next), NULL));
        buf_u8(&changes->next, 0);
    }
}

uint64_t migration_changes_memory(const struct migration_changes *changes)
{
    return keydir_used(changes->keys[0]) + keydir_used(changes->keys[1]);
}

void migration_changes_check(const struct migration_changes *changes, const struct shard *shard)
{
    CHECK(changes->index <= store_applied_index(shard->store));
    CHECK(changes->current <= 1);

    /* The set counts as empty at a cost of 0. With too low a cost, the slots are released before all keys are sent. */
    uint64_t cost = 0;
    for (uint32_t i = 0; i < 2; i++) {
        struct keydir_cursor cursor;
        const struct keydir_entry *dirty = keydir_seek(changes->keys[i], (struct slice){0},
                                                       &cursor);
        for (; dirty != NULL; dirty = keydir_next(&cursor)) cost += cost_of(dirty);
    }
    CHECK(cost == changes->cost);
}
