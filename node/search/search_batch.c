#include "node/search/search_batch.h"

#include "node/engine/shard.h"
#include "node/metadata/map/shard_map.h"
#include "node/runtime/reply_scan.h"

#define KEYS_SIZE (256u * KIB) /* A request ends with the key that reaches this. */

uint64_t search_batch_size(const struct shard *shard)
{
    const uint64_t size = shard_reply_limit(shard) / 2;
    return size < SEARCH_BATCH_SIZE ? size : SEARCH_BATCH_SIZE;
}

void search_batch_put_request(const struct shard *shard, const struct search_batch_keys *keys,
                              uint64_t count_max, uint32_t shard_count, int protocol,
                              struct buf *out)
{
    CHECK(shard_count > 0);
    struct pair_position end = keys->next;
    if (count_max > SEARCH_BATCH_KEYS_MAX) count_max = SEARCH_BATCH_KEYS_MAX;
    const struct slice bytes = pair_list_advance(keys->list, &end, count_max, KEYS_SIZE);
    buf_u8(out, (uint8_t)protocol);
    buf_u32(out, (uint32_t)(search_batch_size(shard) / shard_count));
    buf_u64(out, keys->next.number);
    buf_append(out, bytes.data, bytes.size);
}

bool search_batch_read_request(struct slice bytes, struct search_batch_request *request)
{
    struct reader reader = reader_of(bytes);
    request->protocol = reader_u8(&reader);
    request->size_max = reader_u32(&reader);
    request->first_number = reader_u64(&reader);
    request->keys = slice_of(reader.at, (uint64_t)(reader.end - reader.at));
    return !reader.bad && (request->protocol == 2 || request->protocol == 3);
}

uint64_t search_batch_begin_row(uint64_t number, struct buf *out)
{
    buf_u64(out, number);
    buf_u32(out, 0);
    return out->size;
}

void search_batch_end_row(uint64_t begin, struct buf *out)
{
    put_u32(out->data + begin - sizeof(uint32_t), (uint32_t)(out->size - begin));
}

static bool is_one_value(struct slice bytes)
{
    uint64_t size = 0;
    return reply_scan(&(struct reply_scan){0}, bytes, &size) == RESP_OK && size == bytes.size;
}

/* Consumes the rows of @reply up to that of the key @number. False if it lacks that. */
static bool take_row(struct reader *reply, uint64_t number, struct slice *row)
{
    for (struct reader next = *reply; next.at != next.end; *reply = next) {
        const uint64_t own = reader_u64(&next);
        *row = reader_sized(&next);
        if (next.bad || own > number) return false;
        if (own == number) return row->size == 0 || is_one_value(*row);
    }
    return false;
}

uint64_t search_batch_take(const struct shard *shard, struct search_batch_keys *keys,
                           uint64_t count_max, const struct slice *replies, uint32_t reply_count,
                           struct buf *rows)
{
    struct reader readers[SHARDS_MAX];
    CHECK(reply_count <= SHARDS_MAX);
    for (uint32_t i = 0; i < reply_count; i++) readers[i] = reader_of(replies[i]);

    const uint64_t end_size = rows->size + search_batch_size(shard);
    const uint64_t left = keys->count - keys->next.number;
    uint64_t key_count = 0;
    uint64_t row_count = 0;
    for (; key_count < count_max && key_count < left && rows->size < end_size; key_count++) {
        struct slice row;
        uint32_t i = 0;
        while (i < reply_count && !take_row(&readers[i], keys->next.number + key_count, &row)) i++;
        if (i == reply_count) break;
        buf_append(rows, row.data, row.size);
        row_count += row.size > 0;
    }
    (void)pair_list_advance(keys->list, &keys->next, key_count, UINT64_MAX); /* Only moves. */
    return row_count;
}
