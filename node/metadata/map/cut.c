#include "node/metadata/map/cut.h"

#define INDEX_MAX (UINT64_MAX >> 16) /* A revision has 48 bits for it. */

void cut_encode(const struct cut *cut, struct buf *out)
{
    buf_u64(out, cut->wall_ms);
    buf_u64(out, cut->ownership_hash);
    buf_u8(out, (uint8_t)cut->count);
    for (uint32_t i = 0; i < cut->count; i++) {
        buf_u8(out, cut->shards[i].id);
        buf_u64(out, cut->shards[i].cluster_id);
        buf_u64(out, cut->shards[i].index);
    }
}

bool cut_decode(struct reader *reader, struct cut *cut)
{
    *cut = (struct cut){.wall_ms = reader_u64(reader)};
    cut->ownership_hash = reader_u64(reader);
    const uint32_t count = reader_u8(reader);
    if (count == 0 || count > SHARDS_MAX) return false;
    for (uint32_t i = 0; i < count; i++) {
        struct cut_shard *shard = &cut->shards[i];
        shard->id = reader_u8(reader);
        shard->cluster_id = reader_u64(reader);
        shard->index = reader_u64(reader);
        const bool is_ordered = i == 0 ? shard->id == 0 : shard->id > shard[-1].id;
        if (reader->bad || !is_ordered || shard->id >= SHARDS_MAX) return false;
        if (shard->cluster_id == 0 || shard->index == 0 || shard->index > INDEX_MAX) return false;
    }
    cut->count = count;
    return true;
}

const struct cut_shard *cut_find(const struct cut *cut, uint32_t id)
{
    for (uint32_t i = 0; i < cut->count; i++) {
        if (cut->shards[i].id == id) return &cut->shards[i];
    }
    return NULL;
}

/* Cuts are totally ordered, so any shard whose index differs decides. Shard 0 logs each change of the set of shards. */
bool cut_follows(const struct cut *cut, const struct cut *earlier)
{
    for (uint32_t i = 0; i < cut->count; i++) {
        const struct cut_shard *other = cut_find(earlier, cut->shards[i].id);
        if (other == NULL) return true;
        if (other->index != cut->shards[i].index) return cut->shards[i].index > other->index;
    }
    return false;
}
