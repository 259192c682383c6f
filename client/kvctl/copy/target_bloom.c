/* Writes a Bloom filter in pieces, with BF.LOADCHUNK. */
#include "client/kvctl/copy/target.h"

#include "node/types/rdb_bloom.h"

void target_add_filter_header(struct target *target, struct slice key, const struct bloom *bloom,
                              bool updates)
{
    struct buf header = {0};
    bloom_encode_header(bloom, &header);
    const struct slice args[] = {slice_text("BF.LOADCHUNK"), key, slice_text("1"),
                                 buf_slice(&header), slice_text("UPDATE")};
    target_add(target, args, updates ? 5 : 4);
    buf_close(&header);
}

void target_add_filter_bits(struct target *target, struct slice key, struct rdb_extent extent)
{
    const uint64_t cursor = 1 + extent.offset + extent.bytes.size;
    target_add(target, TARGET_COMMAND("BF.LOADCHUNK", key, TARGET_NUMBER(cursor), extent.bytes));
}

void target_build_filter(struct target *target, const struct rdb_value *value)
{
    const struct slice key = slice_text(target->partial);
    struct buf layers = {0};
    struct rdb_reader reader;
    rdb_read_begin(&reader, value, &target->import->room);
    struct rdb_bloom filter = rdb_bloom_open(&reader, &layers);
    if (reader.status == RDB_OK) target_add_filter_header(target, key, &filter.bloom, false);
    for (struct rdb_extent extent; target_is_ok(target) && rdb_bloom_read(&filter, &extent);) {
        extent = rdb_sparse_trim(extent);
        extent.offset += filter.layer->offset;
        target_add_filter_bits(target, key, extent);
    }
    buf_close(&layers);
}
