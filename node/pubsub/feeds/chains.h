/* chains.h - finds the element effects that belong to a metadata put of a subkey collection
 * (storage/format/metadata.h).
 *
 * These effects carry the collection's id and precede the put, back to the start of the command or transaction, or to
 * the previous metadata put with that id. Effects of other collections may be interleaved. One pass over a log entry
 * links each effect to its predecessor. The links of recently used entries are cached. */
#ifndef KV_PUBSUB_FEEDS_CHAINS_H
#define KV_PUBSUB_FEEDS_CHAINS_H

#include "storage/base/bytes.h"
#include "storage/base/err.h"

#define CHAINS_ENTRIES 8u

/* Zero-initialize before use. */
struct chains {
    struct chains_entry {
        uint64_t index;           /* Log index; 0: unused. */
        uint64_t used;            /* LRU stamp; higher is more recent. */
        struct chain_link *links; /* One link per effect. */
    } entries[CHAINS_ENTRIES];
    uint64_t uses;
};

/* For each effect of the metadata put at @revision, last one first, appends its u32 offset in @payload to @offsets.
 * @payload is the put's log entry. Uses at most half of @budget. Returns ERR_CORRUPT or ERR_NEWER like
 * effect_walk_next(). */
enum err chains_find(struct chains *chains, struct slice payload, uint64_t revision,
                     struct buf *offsets, int64_t *budget);
void chains_close(struct chains *chains);

#endif
