#include "node/pubsub/feeds/chains.h"

#include "node/engine/batch/work_budget.h"
#include "storage/base/hash.h"
#include "storage/base/limits.h"
#include "storage/base/mem.h"
#include "storage/format/effect.h"
#include "storage/format/long_name.h"
#include "storage/format/metadata.h"

/* Links are numbered from 1, in the order of the effects. */
struct chain_link {
    struct element_id id;
    bool is_metadata;
    uint32_t offset;
    uint32_t previous; /* 0: none */
};

/* Returns false if @effect is in no chain. The index sections for scores and expiries are redundant and are
 * skipped. */
static bool read_link(const struct effect *effect, struct chain_link *link)
{
    const struct slice key = effect->key;
    struct metadata metadata;
    link->is_metadata = !space_has_elements(effect->space);
    if (link->is_metadata) {
        if (!key_type_is_collection(effect_type(effect)) ||
            !metadata_decode(effect->value, &metadata))
            return false;
        link->id = metadata.id;
        return (metadata.flags & METADATA_SUBKEYS) != 0;
    }
    if (key.size < ELEMENT_PREFIX_SIZE || key.data[0] >= ELEMENT_MERGE) return false;
    link->id = element_id_at(key.data);
    const uint8_t section = key.data[ELEMENT_ID_SIZE];
    /* Of a long name's effects, only those with a name record are reported. */
    if (section == ELEMENT_SCORE || long_name_is_subkey(key))
        return effect->value.size > VALUE_INLINE_MAX || (effect->flags & EFFECT_FLAG_LZ4) != 0;
    return section == ELEMENT_NAME || section == ELEMENT_POSITION || section == ELEMENT_ENTRY;
}

/* Returns the slot for @id in the hash table @newest, which holds the newest link of each id and is never full. */
static uint32_t *find_slot(uint32_t *newest, uint32_t size, const struct chain_link *links,
                           const struct element_id *id)
{
    uint32_t at = (uint32_t)hash64_seeded(id->bytes, sizeof id->bytes, 0) % size;
    while (newest[at] != 0 && !element_id_equal(&links[newest[at]].id, id)) at = (at + 1) % size;
    return &newest[at];
}

static enum err link_all(struct effect_walk *walk, struct chain_link *links)
{
    const uint32_t size = 2 * walk->count + 1;
    uint32_t *newest = mem_zero(size * sizeof *newest);
    uint32_t first = 1; /* first link of the current command */
    struct effect effect;
    enum err err = OK;
    while ((err = effect_walk_next(walk, &effect)) == OK) {
        const uint32_t number = walk->ordinal + 1;
        struct chain_link *link = &links[number];
        *link = (struct chain_link){.offset = walk->offset};
        if ((effect.flags & EFFECT_FLAG_JOINED) == 0) first = number;
        if (!read_link(&effect, link)) continue;
        uint32_t *slot = find_slot(newest, size, links, &link->id);
        if (*slot >= first && !links[*slot].is_metadata) link->previous = *slot;
        *slot = number;
    }
    mem_free(newest);
    return err == ERR_NOT_FOUND ? OK : err;
}

static enum err fill(struct chains_entry *entry, struct slice payload, int64_t *budget)
{
    struct effect_walk walk;
    effect_walk_open(&walk, payload);
    if (walk.count > BATCH_EFFECTS_MAX) return ERR_CORRUPT;
    /* Leave half of the budget. Otherwise readers that evict each other's entries would send only one row per cache
     * fill. */
    const int64_t units = walk.count / WORK_LINKS_PER_QUERY_UNIT;
    *budget -= units < *budget / 2 ? units : *budget / 2;
    mem_free(entry->links);
    entry->links = mem_alloc((walk.count + 1ull) * sizeof *entry->links);
    return link_all(&walk, entry->links);
}

/* Returns the cache entry for @index, or else the least recently used one. */
static struct chains_entry *entry_for(struct chains *chains, uint64_t index)
{
    struct chains_entry *found = &chains->entries[0];
    for (uint32_t i = 1; i < CHAINS_ENTRIES && found->index != index; i++) {
        struct chains_entry *entry = &chains->entries[i];
        if (entry->index == index || entry->used < found->used) found = entry;
    }
    found->used = ++chains->uses;
    return found;
}

enum err chains_find(struct chains *chains, struct slice payload, uint64_t revision,
                     struct buf *offsets, int64_t *budget)
{
    const uint64_t index = revision_index(revision);
    struct chains_entry *entry = entry_for(chains, index);
    const enum err err = entry->index == index ? OK : fill(entry, payload, budget);
    entry->index = err == OK ? index : 0;
    if (err != OK) return err;
    const struct chain_link *link = &entry->links[revision - revision_of(index, 0) + 1];
    while (link->previous != 0) {
        link = &entry->links[link->previous];
        buf_u32(offsets, link->offset);
    }
    return OK;
}

void chains_close(struct chains *chains)
{
    for (uint32_t i = 0; i < CHAINS_ENTRIES; i++) mem_free(chains->entries[i].links);
    *chains = (struct chains){0};
}
