/* search_history.h - the recent changes of one search index, and the memory that they have retired.
 *
 * A document never changes: it is replaced. The index at an earlier position of its history thus differs only in the
 * slots that have changed since, and the first change of each has its old document. A search across shards also tests
 * these changes for conflicts. Positions count all changes that were ever added, and so do those of deltas. */
#ifndef KV_SEARCH_SEARCH_HISTORY_H
#define KV_SEARCH_SEARCH_HISTORY_H

#include "storage/base/bytes.h"

struct search_change {
    /* Of the state from which the key was read. It has changed then, or before. */
    uint64_t revision;
    /* Either may be NULL. Both are if this only retires a term or an entry. */
    const struct search_document *removed, *added;
    union {
        void *retired; /* The removed document, or an entry that it refers to; may be NULL. */
        struct search_term *term; /* It has lost its last posting. */
    };
    uint32_t slot;
    bool has_term;
    uint64_t offset;         /* search_history.total_size before this change. */
    uint64_t delta_position; /* Of the first delta after its start. */
};

/* A posting that was added or removed. These give the number of documents that a term had. */
struct search_delta {
    uint32_t term_id : 31;
    uint32_t is_removal : 1;
};

/* Zero-initialized. */
struct search_history {
    struct search_change *ring; /* In the order of revisions. */
    uint32_t capacity, first, count;
    uint64_t end; /* The position of the next change. */
    struct search_delta *deltas;
    uint32_t delta_capacity, first_delta, delta_count;
    uint64_t delta_end;
    uint64_t total_size;       /* Of all changes that were ever added. */
    uint64_t dropped_revision; /* It has all changes after this revision. */
};

static inline uint64_t search_history_begin(const struct search_history *history)
{
    return history->end - history->count;
}
/* The result is valid until the next change. */
static inline const struct search_change *search_history_at(const struct search_history *history,
                                                            uint64_t position)
{
    return &history->ring[(history->first + position - search_history_begin(history)) &
                          (history->capacity - 1)];
}
static inline struct search_delta search_history_delta(const struct search_history *history,
                                                       uint64_t position)
{
    return history
        ->deltas[(history->first_delta + history->delta_count + position - history->delta_end) &
                 (history->delta_capacity - 1)];
}

/* Keeps change.retired, which has @retired_size bytes. */
void search_history_add(struct search_history *history, struct search_change change,
                        uint64_t retired_size);
/* Adds to the last change. */
void search_history_add_delta(struct search_history *history, uint32_t term_id, bool is_removal);
/* Returns the position of the first change after @revision, or the end. */
uint64_t search_history_seek(const struct search_history *history, uint64_t revision);
/* These concern the changes from @position on: their memory, and the position of their first delta. */
uint64_t search_history_size(const struct search_history *history, uint64_t position);
uint64_t search_history_first_delta(const struct search_history *history, uint64_t position);
/* Removes the oldest change, and gives what it has retired. An empty history has no memory. */
struct search_change search_history_drop(struct search_history *history);

#endif
