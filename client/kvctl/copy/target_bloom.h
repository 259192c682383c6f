/* target_bloom.h - asks a target whether it stores Bloom filters, and writes one in pieces. */
#ifndef KV_KVCTL_COPY_TARGET_BLOOM_H
#define KV_KVCTL_COPY_TARGET_BLOOM_H

#include "client/kvctl/copy/target.h"
#include "node/types/rdb_bloom.h"

/* The filters that a target accepts. */
enum target_filters {
    TARGET_FILTERS_UNKNOWN,
    TARGET_FILTERS_NONE,
    TARGET_FILTERS_SMALL, /* Up to max-value. */
    TARGET_FILTERS_ALL,
};

/* Returns why the target cannot store a filter with @size bytes of bits, or NULL. It may be asked, with a temporary
 * key. */
const char *target_filter_error(struct target *target, uint64_t size);
/* Builds the valid Bloom filter @value as target.partial. */
void target_build_filter(struct target *target, const struct rdb_value *value);
/* Creates a filter, or, if it @updates one, sets its counts and adds layers. Only a cluster can do the latter. */
void target_add_filter_header(struct target *target, struct slice key, const struct bloom *bloom,
                              bool updates);
/* @extent is within one layer, and has an offset as in struct bloom_layer. */
void target_add_filter_bits(struct target *target, struct slice key, struct rdb_extent extent);

#endif
