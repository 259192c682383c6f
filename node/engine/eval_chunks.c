#include "node/engine/eval_chunks.h"

#include <inttypes.h>

#include "node/engine/eval_inner.h"
#include "node/engine/view.h"

#define PROBES_MAX 8u /* Lookups in the hash table that cost as much as a search in the B+ tree. */
#define CORRUPT_TEXT "ERR the string stored at this key is corrupt: restore or delete the key"

bool eval_chunks_metadata(struct eval *eval, struct item *item, struct metadata *metadata)
{
    struct slice value;
    CHECK(item->type == KEY_CHUNKED_STRING);
    if (!eval_any_value(eval, item, &value)) return false;
    return string_chunk_metadata(value, metadata) || eval_error_broken(eval, CORRUPT_TEXT);
}

/* Returns the number of the first chunk after the missing subkey @key, or UINT64_MAX. */
static NOINLINE uint64_t skip_hole(struct eval *eval, const struct metadata *metadata,
                                   struct slice key, bool is_applied)
{
    const struct keydir_entry *entry = NULL;
    const struct order_range range = order_range(eval->shard, space_of_elements(eval->database),
                                                 &metadata->id, ELEMENT_POSITION, is_applied);
    const uint64_t rank = order_rank(&range, key);
    uint64_t offset = 0;
    if (rank == order_count(&range)) return UINT64_MAX;
    order_list(&range, rank, 1, &entry);
    return string_chunk_offset(metadata, keydir_entry_key(entry), 0, &offset)
               ? offset / metadata->chunk_size
               : UINT64_MAX;
}

uint64_t eval_chunks_seek(struct eval *eval, const struct metadata *metadata, uint64_t number,
                          uint64_t end, struct item *item)
{
    const bool is_applied = eval->is_local || eval->is_applied;
    uint8_t bytes[STRING_CHUNK_KEY_SIZE];
    for (uint32_t probes = 1; number < end; probes++) {
        const struct slice key = string_chunk_key(bytes, &metadata->id, number);
        *item = view_find(eval->shard, space_of_elements(eval->database), key, is_applied);
        if (item->exists) return number;
        CHECK(probes <= PROBES_MAX);
        number = probes < PROBES_MAX ? number + 1 : skip_hole(eval, metadata, key, is_applied);
    }
    return end;
}

bool eval_chunks_read(struct eval *eval, const struct metadata *metadata, uint64_t offset,
                      uint64_t end, uint8_t *out, uint64_t *filled_size)
{
    const uint64_t chunk_size = metadata->chunk_size;
    const uint64_t end_number = (end + chunk_size - 1) / chunk_size;
    bool waits = eval->waits; /* MGET may already wait for another key. */
    struct item item;
    eval->reads_chunks = true;
    *filled_size = 0;
    for (uint64_t number = offset / chunk_size;; number++) {
        struct slice value;
        number = eval_chunks_seek(eval, metadata, number, end_number, &item);
        if (number == end_number) break;
        eval->waits = false;
        if (!eval_any_value(eval, &item, &value)) {
            if (!eval->waits || !eval_wants_more(eval)) return false;
            waits = true;
            continue;
        }
        if (value.size > chunk_size) return eval_error_broken(eval, CORRUPT_TEXT);

        const uint64_t start = number * chunk_size;
        const uint64_t from = start > offset ? start : offset;
        const uint64_t to = start + value.size < end ? start + value.size : end;
        if (from >= to) continue;
        if (from - offset > *filled_size)
            memset(out + *filled_size, 0, from - offset - *filled_size);
        memcpy(out + (from - offset), value.data + (from - start), to - from);
        *filled_size = to - offset;
    }
    eval->waits = waits;
    return !waits;
}

bool eval_chunks_admit(struct eval *eval, uint64_t size)
{
    const struct shard *shard = eval->shard;
    if (size > shard->config->max_value_size && size > shard_reply_limit(shard)) {
        return eval_errorf(eval,
                           "TOOBIG %" PRIu64 " bytes of a string exceed output-limit: read it in "
                           "parts with GETRANGE",
                           size);
    }
    if (!eval_may_read(eval, size)) return false;
    return size <= MEMORY_SMALL_SIZE || memory_is_available(shard, size) ||
           eval_error(eval, MEMORY_OOM_TEXT);
}

bool eval_chunks_assemble(struct eval *eval, struct item *item, struct slice *value)
{
    struct shard *shard = eval->shard;
    struct metadata metadata;
    struct buf whole = {0};
    uint64_t filled_size = 0;
    if (!eval_chunks_metadata(eval, item, &metadata)) return false;
    const uint64_t size = metadata.string_size;
    const uint64_t value_left = shard->work.value_left;
    if (!eval_chunks_admit(eval, size)) return false;

    (void)buf_reserve_exact(&whole, size);
    if (!eval_chunks_read(eval, &metadata, 0, size, buf_extend(&whole, size), &filled_size)) {
        buf_close(&whole);
        return false;
    }
    memset(whole.data + filled_size, 0, size - filled_size);
    /* Holes count too. */
    shard->work.value_left = value_left;
    work_charge_read(&shard->work, size);

    buf_close(&shard->unpacked);
    shard->unpacked = whole;
    *value = buf_slice(&whole);
    return true;
}
