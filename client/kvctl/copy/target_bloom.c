#include "client/kvctl/copy/target_bloom.h"

/* The answer depends on the cluster version and on the default of max-value, so only an attempt shows it. Any other
 * error is left to the command that writes a real filter. */
static void probe_filters(struct target *target)
{
    char name[TARGET_NAME_SIZE];
    const struct slice key = target_name_temporary(target, slice_text(""), name);
    int64_t since_ms = 0;
    do {
        target_select(target, target->database);
        resp_put_command(&target->redis.out, TARGET_COMMAND("BF.RESERVE", key, slice_text("0.01"),
                                                            TARGET_NUMBER(VALUE_SIZE_MAX)));
        resp_put_command(&target->redis.out, TARGET_COMMAND("DEL", key));

        (void)target_expect(target, "SELECT");
        const struct slice reply = target_read(target)->text;
        target->filters = TARGET_FILTERS_ALL;
        if (slice_has_prefix(reply, slice_text("TOOBIG"))) target->filters = TARGET_FILTERS_SMALL;
        if (slice_has_prefix(reply, slice_text("ERR unknown command")) ||
            slice_has_prefix(reply, slice_text("ERR Bloom filters require")))
            target->filters = TARGET_FILTERS_NONE;
        (void)target_expect(target, "DEL");
    } while (target_retry(target, &since_ms));
}

const char *target_filter_error(struct target *target, uint64_t size)
{
    if (target->is_cluster && target->filters == TARGET_FILTERS_UNKNOWN &&
        !target->import->is_dry_run && target_is_ok(target))
        probe_filters(target);
    if (target->filters == TARGET_FILTERS_NONE)
        return "it is a Bloom filter; upgrade all nodes, then run kvctl upgrade finalize";
    return target->filters == TARGET_FILTERS_SMALL && size > target->import->value_size_max
               ? "it is a Bloom filter that exceeds the cluster's option max-value"
               : NULL;
}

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
