/* keydir_inner.h - the state of a keydir, shared by keydir*.c. */
#ifndef KV_INDEX_KEYDIR_INNER_H
#define KV_INDEX_KEYDIR_INNER_H

#include "storage/index/btree.h"
#include "storage/index/due.h"
#include "storage/index/hashdir.h"
#include "storage/index/keydir.h"
#include "storage/index/slab.h"

struct keydir {
    struct grave *graves;
    struct hashdir dir;
    struct btree by_key;
    struct btree by_expiry; /* Only the entries that have an expiry. */
    struct slab slab;       /* Holds the entries. */
    struct bulk *bulk;      /* Between the begin and the end of a bulk load; else NULL. */
    uint64_t hash;          /* keydir_hash. */
    uint64_t data_size;     /* keydir_data_size. */
    uint64_t removed_size;  /* keydir_removed_size. */
    uint64_t move_count;    /* keydir_move_count. */
    struct keydir_reserved reserved;
    struct due due;
    bool is_rehashing;
    uint64_t rehash_cursor; /* As of keydir_scan: entries before it are in the sum. */
    uint64_t rehash_sum;
};

#endif
