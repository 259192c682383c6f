/* assembly.h - builds the value that a chunked string (storage/format/string_chunk.h) had at a revision, in slices.
 * Feeds, ranges, histories and KV.GET AT all use it.
 *
 * The keydir suffices if it has as many chunks up to that revision as the metadata counts. Otherwise the assembly
 * borrows a view (chunk_view.h). The shard keeps a few views, so that a reader finds its own again for the next value,
 * and readers at about the same revision share one. Every value is verified against the counts in its metadata. */
#ifndef KV_PUBSUB_FEEDS_ASSEMBLY_H
#define KV_PUBSUB_FEEDS_ASSEMBLY_H

#include "storage/base/err.h"
#include "storage/format/metadata.h"

#define ASSEMBLY_VIEWS_MAX 32u
#define ASSEMBLY_VIEW_MS 30000u /* An unused view is kept for this long. */

struct core;

/* The state that the assemblies of a shard share. Zero-initialize before use. */
struct assemblies {
    struct shared_view *views[ASSEMBLY_VIEWS_MAX];
    uint64_t reserved_size;  /* Of all values. */
    bool has_waiter;         /* An assembly waits for memory or for a view. */
    uint64_t views_size_max; /* For tests; 0: it follows from the memory limit. */
    uint64_t units;          /* Work done so far. */
};

struct assembly_request {
    uint64_t reader;   /* Tells readers apart. A collision only costs time. */
    uint8_t database;  /* The stored database number. */
    uint64_t revision; /* One at which the chunks match the metadata. */
    uint64_t size_max;
    bool holds_memory; /* The caller has another assembly, so waiting for memory could deadlock. */
};

/* Zero-initialize before use. */
struct assembly {
    uint64_t revision;
    struct metadata metadata;
    enum err error; /* The final result, unless it is OK. */
    bool is_done, needs_view;
    struct buf value;                /* The bytes so far. */
    uint64_t reserved_size;          /* Its part of assemblies.reserved_size. */
    uint64_t next;                   /* The number of the next chunk to look for. */
    uint64_t chunk_count, bit_count; /* Of the chunks before it. */
    bool is_in_blocks; /* The loose chunks are done, and `next` has restarted for the blocks. */
    struct shared_view *view;
    struct fetch *fetch;
};

/* A row of a feed, range or history omits a longer string. No plain string is longer. */
uint64_t assembly_row_limit(const struct core *core);
/* Replaces the metadata in *@value with the string, which is borrowed until assembly_close(). Until then, further
 * calls ignore *@value and the revision, and continue with the same string.
 *   ERR_MORE       the budget is used up       ERR_AGAIN      it waits for the disk or for other assemblies
 *   ERR_TOO_BIG    it exceeds size_max         ERR_NOT_FOUND  a chunk is no longer retained
 *   ERR_CORRUPT, ERR_IO */
enum err assembly_read(struct core *core, struct assembly *assembly,
                       const struct assembly_request *request, struct slice *value,
                       int64_t *budget);
/* True if a row reports the string's size instead. One string never ends a feed or a history. */
static inline bool assembly_is_omitted(enum err result)
{
    return result == ERR_TOO_BIG || result == ERR_NOT_FOUND;
}
static inline bool assembly_has_begun(const struct assembly *assembly)
{
    return assembly->revision != 0;
}
void assembly_close(struct core *core, struct assembly *assembly);
/* Frees the views that have not been used for long, or with @is_all, all views. */
void assembly_tick(struct core *core, bool is_all);

#endif
