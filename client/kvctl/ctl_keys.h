/* ctl_keys.h - lists the keys of a split database in order, where KV.RANGE is not available.
 *
 * Each page is one pass of SCAN that keeps the first keys after the previous page, so memory is bounded. */
#ifndef KV_KVCTL_CTL_KEYS_H
#define KV_KVCTL_CTL_KEYS_H

#include "client/kv.h"
#include "storage/base/bytes.h"

/* Set the first two fields, and zero the others. */
struct ctl_keys {
    struct kv_scan_options options;
    uint64_t size_max; /* Of the keys in memory. */
    struct buf *page;
    size_t count, capacity, next;
    uint64_t size, returned_count;
    struct buf after; /* The last key of the previous page, if returned_count > 0. */
    struct buf until; /* The last key that the current page can hold, if is_cut. */
    bool is_cut;
};

/* Returns KV_ERR_NOT_FOUND after the last key. *@key is valid until the next call. */
enum kv_err ctl_keys_next(struct kv *kv, struct ctl_keys *keys, struct kv_bytes *key);
void ctl_keys_close(struct ctl_keys *keys);

#endif
