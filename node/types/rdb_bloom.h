/* rdb_bloom.h - a Bloom filter (bloom.h) as a value of the module type MBbloom--, in version 4 of its encoding.
 *
 * Its parts (rdb_inner.h) are the numbers of items and layers, the options and the expansion. Each layer follows with
 * its capacity, error rate, probes, bits per item, bits, exponent, bit array and items. A bit array is read and written
 * as a sparse string (rdb_sparse.h). */
#ifndef KV_TYPES_RDB_BLOOM_H
#define KV_TYPES_RDB_BLOOM_H

#include "node/types/bloom.h"
#include "node/types/rdb_sparse.h"

struct rdb_bloom {
    struct rdb_reader *reader;
    struct bloom bloom;
    const struct bloom_layer *layer; /* Of the last extent; NULL: there has been none. */
    struct rdb_sparse_reader bits;
};

/* Call instead of rdb_read() if the type is KEY_BLOOM. Reads all parameters into @layers. Keeps both; the status of
 * @reader reports all errors, and is RDB_TOO_LONG above BLOOM_SIZE_MAX. */
struct rdb_bloom rdb_bloom_open(struct rdb_reader *reader, struct buf *layers);
/* Returns the extents of all layers as rdb_sparse_read() does. Their offsets count within filter.layer. */
bool rdb_bloom_read(struct rdb_bloom *filter, struct rdb_extent *extent);

/* This replaces rdb_write_begin() and rdb_write():
 *
 *   rdb_bloom_write_begin(writer, bloom);
 *   for (each layer) {
 *       struct rdb_sparse_writer bits = rdb_bloom_begin_layer(writer, layer);
 *       ... all passes of rdb_sparse.h ...
 *       rdb_bloom_end_layer(writer, bloom, layer);
 *   } */
void rdb_bloom_write_begin(const struct rdb_writer *writer, const struct bloom *bloom);
struct rdb_sparse_writer rdb_bloom_begin_layer(const struct rdb_writer *writer,
                                               const struct bloom_layer *layer);
void rdb_bloom_end_layer(const struct rdb_writer *writer, const struct bloom *bloom,
                         const struct bloom_layer *layer);

#endif
