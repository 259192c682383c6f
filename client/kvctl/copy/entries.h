/* entries.h - reads the entries of a list or stream that has subkeys, whether loose or in blocks
 * (storage/format/block.h).
 *
 * An entry is identified by the subkey that it has when loose. Only one block is decoded at a time, so names and
 * values are borrowed until the next call here or of dataset_value(). */
#ifndef KV_KVCTL_COPY_ENTRIES_H
#define KV_KVCTL_COPY_ENTRIES_H

#include "client/kvctl/backup/dataset.h"

struct entries_block {
    struct dataset_item item;
    struct block_key key;
    struct block_mask mask;
};

struct entries_cursor {
    struct dataset_cursor loose, blocks, masks;
    struct dataset_item next_loose, next_mask;
    bool has_loose, has_mask;
    struct entries_block block;
    uint32_t at;   /* The next entry of the block. */
    uint64_t left; /* According to the metadata. */
};

/* Computes the ranks of ascending subkeys of one collection. To initialize, set the first two fields. */
struct entries_ranker {
    struct dataset *dataset;
    uint16_t space;
    uint64_t block_count, mask_count; /* Passed so far. */
    uint64_t live_count;              /* In those blocks. */
    uint64_t overlay_counts[3];       /* Its loose entries, blocks and masks that were passed. */
};

static inline struct slice entries_name(struct slice subkey)
{
    return slice_of(subkey.data + ELEMENT_PREFIX_SIZE, subkey.size - ELEMENT_PREFIX_SIZE);
}
/* Builds the subkey of the entry @name in @out. @subkey is that of its block. */
struct slice entries_subkey(struct buf *out, struct slice subkey, struct slice name);

/* All entries in order. It is an error if their number differs from the metadata. */
struct entries_cursor entries_all(const struct dataset_collection *collection);
bool entries_next(struct entries_cursor *cursor, struct element *entry);
/* Counts the entries that are stored, whatever the metadata says. Reads no block. */
int64_t entries_count(const struct dataset_collection *collection);

/* ---- these ignore deltas, and require an overlay that does not add a block -------------------- */

/* Finds the block that is stored at @subkey. */
bool entries_block_at(struct dataset *dataset, uint16_t space, struct slice subkey,
                      struct entries_block *block);
/* Finds the block whose range includes the entry @subkey. */
bool entries_block_of(struct dataset *dataset, uint16_t space, struct slice subkey,
                      struct entries_block *block);
bool entries_exists(struct dataset *dataset, uint16_t space, struct slice subkey);
/* The value of the entry @subkey, or of its predecessor, which ignores the overlay. It is an error if there is none. */
struct slice entries_value(struct dataset *dataset, uint16_t space, struct slice subkey);
struct slice entries_value_before(struct dataset *dataset, uint16_t space, struct slice subkey);
/* The number of entries before @subkey. Reads at most one block. */
uint64_t entries_rank(struct entries_ranker *ranker, struct slice subkey);

#endif
