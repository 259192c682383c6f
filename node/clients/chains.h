/* chains.h - which effects on elements belong to the put of a spread anchor (storage/metadata.h).
 *
 * They have its id and stand before it, back to the start of the command or transaction, or to the anchor before that
 * has this id. Those of other collections may stand between them. So an entry is gone through once, each such effect
 * is chained to the one before, and that is remembered for the entries that were looked into lately. */
#ifndef KV_CLIENTS_CHAINS_H
#define KV_CLIENTS_CHAINS_H

#include "storage/base/bytes.h"
#include "storage/base/err.h"

#define CHAINS_ENTRIES 8u

/* All zero to begin with. */
struct chains {
    struct chains_entry {
        uint64_t index;           /* 0: none */
        uint64_t used;            /* greater: later */
        struct chain_link *links; /* one for each effect */
    } entries[CHAINS_ENTRIES];
    uint64_t uses;
};

/* Appends to @offsets a u32 for each effect of the anchor @revision, the last one first: where it is in @payload, that
 * of its entry. Takes at most half of @budget. ERR_CORRUPT, ERR_NEWER: as effect_walk_next(). */
enum err chains_find(struct chains *chains, struct slice payload, uint64_t revision,
                     struct buf *offsets, int64_t *budget);
void chains_close(struct chains *chains);

#endif
