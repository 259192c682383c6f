/* search_history.h - the recent changes of one search index, and the memory that they have retired.
 *
 * A document never changes: it is replaced. The index at an earlier revision is thus its documents that are old enough,
 * plus those that later changes have removed. A search across shards also tests these changes for conflicts. */
#ifndef KV_SEARCH_SEARCH_HISTORY_H
#define KV_SEARCH_SEARCH_HISTORY_H

#include "storage/base/bytes.h"

struct search_change {
    uint64_t
        revision; /* Of the state from which the key was read. It has changed then, or before. */
    const struct search_document *removed, *added; /* Either may be NULL. */
    void *retired;   /* The removed document, or a term or entry that it refers to; may be NULL. */
    uint64_t offset; /* search_history.total_size before this change. */
};

/* Zero-initialized. */
struct search_history {
    struct search_change *ring; /* In the order of revisions. */
    uint32_t capacity, first, count;
    uint64_t total_size;       /* Of all changes that were ever added. */
    uint64_t dropped_revision; /* It has all changes after this revision. */
};

static inline const struct search_change *search_history_at(const struct search_history *history,
                                                            uint32_t at)
{
    return &history->ring[(history->first + at) & (history->capacity - 1)];
}
/* Takes over change.retired, which has @retired_size bytes. */
void search_history_add(struct search_history *history, struct search_change change,
                        uint64_t retired_size);
/* Returns the position of the first change after @revision, or the count. */
uint32_t search_history_seek(const struct search_history *history, uint64_t revision);
/* Returns the memory of the changes from position @at on. */
uint64_t search_history_size(const struct search_history *history, uint32_t at);
/* Frees the oldest change. An empty history has no memory. */
void search_history_drop(struct search_history *history);

#endif
