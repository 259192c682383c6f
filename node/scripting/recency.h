/* recency.h - when each script of one queue (scripts.h) was last used, as far as this node knows. In memory only.
 *
 * Time is the queue's own: its `end`, which counts insertions. So a use compares with the number of a ticket, on any
 * node and under any leader. */
#ifndef KV_SCRIPTING_RECENCY_H
#define KV_SCRIPTING_RECENCY_H

#include <stdbool.h>
#include <stdint.h>

#define RECENCY_COUNT_MAX 2048u /* Beyond it the least recently used entry is dropped. */

struct recency_entry {
    uint64_t id;        /* A hash of the SHA-1. */
    uint64_t used_end;  /* Of the queue at the last use; 0: the stored order reflects that use. */
    uint64_t serial;    /* Orders the uses between two insertions. */
    uint64_t saved_end; /* Of the queue when a use was last stored; 0: never. */
    uint64_t reported_term; /* Follower: in which the leader was last told of a use, */
    uint64_t reported_ms;   /* and when. */
};

/* All zero: empty. */
struct recency {
    struct recency_entry *entries; /* Sorted by id. */
    uint32_t count;
    uint64_t serial;
    bool is_changed; /* Since the stored order was last compared with it. */
};

/* Both take the SHA-1 as text. The result is valid until the next recency_use(). NULL: no use is known. */
struct recency_entry *recency_find(const struct recency *recency, const char *sha);
/* Finds or adds the entry, and gives it the next serial. */
struct recency_entry *recency_use(struct recency *recency, const char *sha);
/* It is empty afterwards. */
void recency_close(struct recency *recency);

#endif
