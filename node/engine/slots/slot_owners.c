#include "node/engine/slots/slot_owners.h"

#include "node/metadata/map/shard_store.h"
#include "storage/base/mem.h"
#include "storage/store.h"

#define SEVERAL (SHARD_NONE - 1u)

bool slot_owners_is_sharded(struct store *store)
{
    return keydir_find(store_keys(store), slice_of(SHARD_STORE_KEY, SHARD_STORE_KEY_SIZE)) != NULL;
}

struct slot_owners *slot_owners_create(void)
{
    struct slot_owners *owners = mem_zero(sizeof *owners);
    memset(owners->ids, SHARD_NONE, sizeof owners->ids);
    return owners;
}

/* Call before a shard claims its slots. */
static void add_rules(struct slot_owners *owners, uint32_t database, const struct slot_rules *rules)
{
    if (owners->shards[database] == 0) owners->rules[database] = *rules;
    owners->has_other_rules[database] |= !slot_rules_equal(rules, &owners->rules[database]);
}

static void claim(struct slot_owners *owners, uint8_t shard, uint32_t database, uint32_t slot,
                  bool is_split)
{
    uint8_t *id = &owners->ids[database][slot];
    *id = *id == SHARD_NONE ? shard : SEVERAL;
    owners->shards[database] |= UINT64_C(1) << shard;
    owners->is_split[database] |= is_split;
}

void slot_owners_add_record(struct slot_owners *owners, uint8_t shard, uint32_t database,
                            const struct ownership_record *record)
{
    static const uint64_t none[SLOT_COUNT / 64];
    owners->added |= UINT64_C(1) << shard;
    if (owners->migrations[shard].range.database == database)
        owners->migration_rules[shard] = record->rules;
    if (memcmp(record->slots, none, sizeof none) != 0) add_rules(owners, database, &record->rules);
    for (uint32_t slot = 0; slot < SLOT_COUNT; slot++) {
        if (ownership_has_slot(record, slot))
            claim(owners, shard, database, slot, record->is_split);
    }
}

enum err slot_owners_add(struct slot_owners *owners, uint8_t shard, struct store *store,
                         char *message)
{
    const struct keydir_entry *entry = keydir_find(store_keys(store), migration_record_key());
    bool is_valid = entry == NULL || migration_record_decode(keydir_info(entry).inline_value,
                                                             &owners->migrations[shard]);
    for (uint32_t database = 0; database < SPACE_DATABASES && is_valid; database++) {
        struct ownership_record record;
        is_valid = ownership_read(store, shard, database, &record);
        if (is_valid) slot_owners_add_record(owners, shard, database, &record);
    }
    if (is_valid) return OK;
    return err_say(
        ERR_CORRUPT, message,
        "the slots of shard %u cannot be read: the data is corrupt, or from a newer release",
        shard);
}

void slot_owners_finish_cutovers(struct slot_owners *owners)
{
    for (uint8_t shard = 0; shard < SHARDS_MAX; shard++) {
        const struct migration_record *target = &owners->migrations[shard];
        if (target->state != MIGRATION_READY || target->peer >= SHARDS_MAX) continue;
        const struct migration_record *source = &owners->migrations[target->peer];
        if (source->state != MIGRATION_RELEASED || source->id != target->id) continue;
        add_rules(owners, target->range.database, &owners->migration_rules[shard]);
        for (uint32_t slot = target->range.first; slot <= target->range.last; slot++)
            claim(owners, shard, target->range.database, slot, target->is_split);
    }
}

enum err slot_owners_check(const struct slot_owners *owners, uint32_t databases, char *message)
{
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        const uint8_t *ids = owners->ids[database];
        uint32_t first = 0;
        while (first < SLOT_COUNT && ids[first] < SHARDS_MAX) first++;
        if ((databases >> database & 1) == 0) continue;
        if (first == SLOT_COUNT && owners->has_other_rules[database])
            return err_say(ERR_NOT_FOUND, message,
                           "the shards have different placement rules for database %u", database);
        if (first == SLOT_COUNT) continue;
        uint32_t last = first;
        while (last + 1 < SLOT_COUNT && ids[last + 1] == ids[first]) last++;
        return err_say(ERR_NOT_FOUND, message, "%s has slots %u-%u of database %u",
                       ids[first] == SEVERAL ? "more than one shard" : "no shard", first, last,
                       database);
    }
    return OK;
}

enum err slot_owners_check_migrations(const struct slot_owners *owners, char *message)
{
    for (uint32_t shard = 0; shard < SHARDS_MAX; shard++) {
        const struct migration_record *source = &owners->migrations[shard];
        const bool is_waiting = source->state == MIGRATION_OUTGOING ||
                                source->state == MIGRATION_RELEASED ||
                                source->state == MIGRATION_ABORTING;
        if (is_waiting && (source->peer >= SHARDS_MAX || (owners->added >> source->peer & 1) == 0))
            return err_say(ERR_NOT_FOUND, message,
                           "shard %u is moving slots to the missing shard %u", shard, source->peer);
    }
    return OK;
}

void slot_owners_assign(const struct slot_owners *owners, struct shard_map *map)
{
    memcpy(map->owners, owners->ids, sizeof map->owners);
    memcpy(map->is_split, owners->is_split, sizeof map->is_split);
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) {
        /* The rules of a whole database are those for its next split. */
        if (!owners->is_split[i] || slot_rules_equal(&map->rules[i], &owners->rules[i])) continue;
        map->rules[i] = owners->rules[i];
        map->rules_versions[i] = map->version;
    }
    map->migration = (struct shard_migration){0};
}
