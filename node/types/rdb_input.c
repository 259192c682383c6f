#include "node/types/rdb_input.h"

void rdb_append(struct buf *out, struct rdb_source *source, struct slice range)
{
    (void)buf_reserve(out, range.size);
    while (range.size > 0) {
        const struct slice step = rdb_view_prefix(source, range, RDB_STEP_SIZE);
        buf_append(out, step.data, step.size);
        range = slice_of(range.data + step.size, range.size - step.size);
    }
}

struct slice rdb_load(struct rdb_source *source, struct slice range, struct buf *buf)
{
    if (source == NULL) return range;
    if (range.size == 0) return slice_text("");
    buf->size = 0;
    rdb_append(buf, source, range);
    return buf_slice(buf);
}

uint32_t rdb_input_u32(struct rdb_input *in)
{
    const struct slice bytes = rdb_input_bytes(in, sizeof(uint32_t));
    return bytes.size > 0 ? get_u32(bytes.data) : 0;
}

uint64_t rdb_input_u64(struct rdb_input *in)
{
    const struct slice bytes = rdb_input_bytes(in, sizeof(uint64_t));
    return bytes.size > 0 ? get_u64(bytes.data) : 0;
}
