#include "node/search/search_history.h"

#include "storage/base/check.h"
#include "storage/base/mem.h"

void search_history_add(struct search_history *history, struct search_change change,
                        uint64_t retired_size)
{
    if (history->count > 0)
        CHECK(change.revision >= search_history_at(history, history->end - 1)->revision);
    if (history->count == history->capacity)
        history->ring = mem_ring_grow(history->ring, &history->capacity, &history->first,
                                      sizeof change);

    change.offset = history->total_size;
    change.delta_position = history->delta_end;
    history->total_size += sizeof change + retired_size;
    history->ring[(history->first + history->count++) & (history->capacity - 1)] = change;
    history->end++;
}

void search_history_add_delta(struct search_history *history, uint32_t term_id, bool is_removal)
{
    const struct search_delta delta = {term_id & INT32_MAX, is_removal};
    CHECK(history->count > 0);
    if (history->delta_count == history->delta_capacity)
        history->deltas = mem_ring_grow(history->deltas, &history->delta_capacity,
                                        &history->first_delta, sizeof delta);

    const uint32_t at = history->first_delta + history->delta_count++;
    history->deltas[at & (history->delta_capacity - 1)] = delta;
    history->delta_end++;
    history->total_size += sizeof delta;
}

uint64_t search_history_seek(const struct search_history *history, uint64_t revision)
{
    uint64_t low = search_history_begin(history);
    for (uint64_t end = history->end; low < end;) {
        const uint64_t middle = low + (end - low) / 2;
        if (search_history_at(history, middle)->revision <= revision) {
            low = middle + 1;
        } else {
            end = middle;
        }
    }
    return low;
}

uint64_t search_history_size(const struct search_history *history, uint64_t position)
{
    CHECK(position >= search_history_begin(history));
    return position < history->end
               ? history->total_size - search_history_at(history, position)->offset
               : 0;
}

uint64_t search_history_first_delta(const struct search_history *history, uint64_t position)
{
    CHECK(position >= search_history_begin(history));
    return position < history->end ? search_history_at(history, position)->delta_position
                                   : history->delta_end;
}

struct search_change search_history_drop(struct search_history *history)
{
    CHECK(history->count > 0);
    const uint64_t position = search_history_begin(history);
    const struct search_change oldest = *search_history_at(history, position);
    const uint32_t delta_count = (uint32_t)(search_history_first_delta(history, position + 1) -
                                            oldest.delta_position);
    history->dropped_revision = oldest.revision;
    history->first = (history->first + 1) & (history->capacity - 1);
    history->first_delta = (history->first_delta + delta_count) & (history->delta_capacity - 1);
    history->delta_count -= delta_count;
    if (--history->count > 0) return oldest;

    mem_free(history->ring);
    mem_free(history->deltas);
    history->ring = NULL;
    history->deltas = NULL;
    history->capacity = history->first = history->delta_capacity = history->first_delta = 0;
    return oldest;
}
