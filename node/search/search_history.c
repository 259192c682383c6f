#include "node/search/search_history.h"

#include "storage/base/check.h"
#include "storage/base/mem.h"

void search_history_add(struct search_history *history, struct search_change change,
                        uint64_t retired_size)
{
    if (history->count > 0)
        CHECK(change.revision >= search_history_at(history, history->count - 1)->revision);
    if (history->count == history->capacity)
        history->ring = mem_ring_grow(history->ring, &history->capacity, &history->first,
                                      sizeof change);

    change.offset = history->total_size;
    history->total_size += sizeof change + retired_size;
    history->ring[(history->first + history->count++) & (history->capacity - 1)] = change;
}

uint32_t search_history_seek(const struct search_history *history, uint64_t revision)
{
    uint32_t low = 0;
    for (uint32_t end = history->count; low < end;) {
        const uint32_t middle = low + (end - low) / 2;
        if (search_history_at(history, middle)->revision <= revision) {
            low = middle + 1;
        } else {
            end = middle;
        }
    }
    return low;
}

uint64_t search_history_size(const struct search_history *history, uint32_t at)
{
    return at < history->count ? history->total_size - search_history_at(history, at)->offset : 0;
}

void search_history_drop(struct search_history *history)
{
    CHECK(history->count > 0);
    const struct search_change *oldest = search_history_at(history, 0);
    history->dropped_revision = oldest->revision;
    mem_free(oldest->retired);
    history->first = (history->first + 1) & (history->capacity - 1);
    if (--history->count > 0) return;

    mem_free(history->ring);
    history->ring = NULL;
    history->capacity = history->first = 0;
}
