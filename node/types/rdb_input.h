/* rdb_input.h - the bytes that the RDB readers consume, which are in memory or come from a source.
 *
 * A source stands for data that cannot be mapped, such as an encrypted file. Its bytes have addresses that are never
 * dereferenced. A *range* is a slice that may have such addresses; only rdb_view() and rdb_append() read it. */
#ifndef KV_TYPES_RDB_INPUT_H
#define KV_TYPES_RDB_INPUT_H

#include "storage/base/bytes.h"
#include "storage/base/limits.h"

#define RDB_STEP_SIZE (64u * KIB) /* Bytes per step of long work. */

struct rdb_source {
    /* Returns the bytes of @range, which is not empty. They are borrowed until the next call. */
    const uint8_t *(*view)(struct rdb_source *source, struct slice range);
};

/* Like struct reader. Here and below, a source of NULL means that the bytes are in memory. */
struct rdb_input {
    const uint8_t *at, *end;
    bool bad;
    struct rdb_source *source;
};

/* The result is borrowed until the next use of @source. */
static inline struct slice rdb_view(struct rdb_source *source, struct slice range)
{
    if (source == NULL || range.size == 0) return range;
    return slice_of(source->view(source, range), range.size);
}

/* Likewise for the first @size bytes, or for all if there are fewer. */
static inline struct slice rdb_view_prefix(struct rdb_source *source, struct slice range,
                                           uint64_t size)
{
    return rdb_view(source, slice_of(range.data, size < range.size ? size : range.size));
}

void rdb_append(struct buf *out, struct rdb_source *source, struct slice range);
/* Returns bytes that outlive later uses of @source. Overwrites @buf, unless they are in memory already. */
struct slice rdb_load(struct rdb_source *source, struct slice range, struct buf *buf);

static inline struct rdb_input rdb_input_of(struct rdb_source *source, struct slice range)
{
    const struct reader in = reader_of(range);
    return (struct rdb_input){.at = in.at, .end = in.end, .source = source};
}

/* Returns the range that has not been consumed. */
static inline struct slice rdb_input_rest(const struct rdb_input *in)
{
    return slice_of(in->at, (uint64_t)(in->end - in->at));
}

/* Consumes @size bytes without reading them. Returns their range, which is empty if @in is bad. */
static inline struct slice rdb_input_skip(struct rdb_input *in, uint64_t size)
{
    if (size > rdb_input_rest(in).size) in->bad = true;
    if (in->bad) return (struct slice){0};
    in->at += size;
    return slice_of(in->at - size, size);
}

/* The result is borrowed until the next use of the source. */
static inline struct slice rdb_input_bytes(struct rdb_input *in, uint64_t size)
{
    return rdb_view(in->source, rdb_input_skip(in, size));
}

static inline uint8_t rdb_input_u8(struct rdb_input *in)
{
    const struct slice bytes = rdb_input_bytes(in, 1);
    return bytes.size > 0 ? bytes.data[0] : 0;
}

uint32_t rdb_input_u32(struct rdb_input *in);
uint64_t rdb_input_u64(struct rdb_input *in);

#endif
