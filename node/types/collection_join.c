/* collection_join.c - compares two sets in the order of their subkeys: by the hash of the name, then by the name. A
 * scan of the index takes fewer cache misses than a lookup of each member. */
#include "node/types/collection_members.h"
#include "storage/base/hash.h"

#define STEPS_PER_LOOKUP 2u /* A lookup costs at least this many steps of a walk. */

struct collection_join {
    struct collection_walk *walk; /* NULL: it has ended. */
    struct element member;        /* The first one that is not before the last name. */
    uint32_t hash;                /* Of `member`. */
    uint64_t seed;
};

static bool is_in_hash_order(const struct collection *set)
{
    return collection_has_subkeys(set) && !collection_has_small_flag(set) &&
           !collection_has_long_names(set);
}

/* As in element_key_name(). */
static uint32_t hash_of(const struct collection_join *join, struct slice name)
{
    return (uint32_t)hash64_seeded(name.data, name.size, join->seed);
}

static void advance(struct collection_join *join)
{
    if (collection_next(join->walk, &join->member)) {
        join->hash = hash_of(join, join->member.name);
    } else {
        join->walk = NULL;
    }
}

struct collection_join *collection_join(const struct collection *set, struct collection *other)
{
    CHECK(set->type == KEY_SET);
    CHECK(other->type == KEY_SET);
    if (!is_in_hash_order(set) || !is_in_hash_order(other) ||
        other->metadata.count > STEPS_PER_LOOKUP * set->metadata.count)
        return NULL;

    struct collection_join *join = task_alloc(other->eval, sizeof *join);
    *join = (struct collection_join){.walk = collection_walk(other, 0, UINT64_MAX, WALK_NAMES),
                                     .seed = other->eval->shard->storage_id};
    advance(join);
    return join;
}

bool collection_join_has(struct collection_join *join, struct slice name)
{
    const uint32_t hash = hash_of(join, name);
    for (; join->walk != NULL && join->hash <= hash; advance(join)) {
        const int side = join->hash < hash ? -1 : slice_compare(join->member.name, name);
        if (side >= 0) return side == 0;
    }
    return false;
}
