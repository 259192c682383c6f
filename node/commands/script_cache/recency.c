#include "node/commands/script_cache/recency.h"

#include <string.h>

#include "storage/base/hash.h"
#include "storage/base/mem.h"
#include "storage/base/sha1.h"

/* Returns the position of the first entry whose id is at least @id. */
static uint32_t position_of(const struct recency *recency, uint64_t id)
{
    uint32_t low = 0;
    for (uint32_t high = recency->count; low < high;) {
        const uint32_t middle = low + (high - low) / 2;
        if (recency->entries[middle].id < id) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

struct recency_entry *recency_find(const struct recency *recency, const char *sha)
{
    const uint64_t id = hash64(sha, SHA1_TEXT_SIZE);
    const uint32_t at = position_of(recency, id);
    return at < recency->count && recency->entries[at].id == id ? &recency->entries[at] : NULL;
}

static void drop_least_recent(struct recency *recency)
{
    struct recency_entry *entries = recency->entries;
    uint32_t oldest = 0;
    for (uint32_t i = 1; i < recency->count; i++) {
        if (entries[i].serial < entries[oldest].serial) oldest = i;
    }
    recency->count--;
    memmove(entries + oldest, entries + oldest + 1, (recency->count - oldest) * sizeof *entries);
}

struct recency_entry *recency_use(struct recency *recency, const char *sha)
{
    struct recency_entry *entry = recency_find(recency, sha);
    if (entry == NULL) {
        const uint64_t id = hash64(sha, SHA1_TEXT_SIZE);
        if (recency->entries == NULL)
            recency->entries = mem_alloc(RECENCY_COUNT_MAX * sizeof *entry);
        if (recency->count == RECENCY_COUNT_MAX) drop_least_recent(recency);
        const uint32_t at = position_of(recency, id);
        entry = &recency->entries[at];
        memmove(entry + 1, entry, (recency->count++ - at) * sizeof *entry);
        *entry = (struct recency_entry){.id = id};
    }
    entry->serial = ++recency->serial;
    return entry;
}

void recency_close(struct recency *recency)
{
    mem_free(recency->entries);
    *recency = (struct recency){0};
}
