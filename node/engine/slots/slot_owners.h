/* slot_owners.h - offline: finds the owner of each hash slot from the stores of all shards.
 *
 * Stores from different points in time can disagree, so that a slot has no owner, or two. */
#ifndef KV_ENGINE_SLOTS_SLOT_OWNERS_H
#define KV_ENGINE_SLOTS_SLOT_OWNERS_H

#include "node/engine/slots/migration_record.h"
#include "node/engine/slots/ownership_record.h"

struct store;

struct slot_owners {
    uint8_t ids[SPACE_DATABASES][SLOT_COUNT]; /* SHARDS_MAX or more: none, or several. */
    uint64_t shards[SPACE_DATABASES];         /* A bit for each shard that owns a slot. */
    uint64_t added;                           /* A bit for each shard that was added. */
    bool is_split[SPACE_DATABASES];
    struct slot_rules rules[SPACE_DATABASES]; /* Of the owners. */
    bool has_other_rules[SPACE_DATABASES];    /* They disagree. */
    struct migration_record migrations[SHARDS_MAX];
    struct slot_rules
        migration_rules[SHARDS_MAX]; /* Of each shard, for the database of its migration. */
};

/* Returns true if @store, of shard 0, has a shard map. */
bool slot_owners_is_sharded(struct store *store);

/* The caller frees the result with mem_free(). */
struct slot_owners *slot_owners_create(void);
void slot_owners_add_record(struct slot_owners *owners, uint8_t shard, uint32_t database,
                            const struct ownership_record *record);
static inline uint8_t slot_owners_find(const struct slot_owners *owners, uint32_t database,
                                       struct slice key)
{
    return owners->ids[database][slot_rules_place(&owners->rules[database], key)];
}
/* Adds the applied state of @shard. Fails with ERR_CORRUPT. */
enum err slot_owners_add(struct slot_owners *owners, uint8_t shard, struct store *store,
                         char *message);
/* Assigns released slots to the shard that has their complete copy. Running shards do the same by themselves. */
void slot_owners_finish_cutovers(struct slot_owners *owners);
/* ERR_NOT_FOUND: a slot has no owner or several, or the rules differ. @databases has a bit for each one to check. */
enum err slot_owners_check(const struct slot_owners *owners, uint32_t databases, char *message);
/* ERR_NOT_FOUND: a shard would wait forever for the missing target of its migration. */
enum err slot_owners_check_migrations(const struct slot_owners *owners, char *message);
/* Replaces the assignment in @map, and ends its migration. */
void slot_owners_assign(const struct slot_owners *owners, struct shard_map *map);

#endif
