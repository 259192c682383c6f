#include "node/shard/slot_owners.h"

#include "node/setup/shard_store.h"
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
    owners->added |= UINT64_C(1) << shard;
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
        if (first == SLOT_COUNT || (databases >> database & 1) == 0) continue;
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
    map->migration = (struct shard_migration){0};
}
