#include "node/types/string_form.h"

#include "node/engine/batch/prepare.h"
#include "node/engine/cluster_options.h"
#include "node/engine/shard.h"
#include "node/types/bitmap.h"
#include "storage/format/compress.h"
#include "storage/format/string_chunk.h"

#define SPARSE_BYTES_PER_BIT 16u /* A chunk with fewer ones is compressed, which is then fast. */
#define CHUNK_MEMORY (GROWTH_KEY_SIZE + STRING_CHUNK_KEY_SIZE)
#define SAMPLES 31u        /* A prime does not follow a period in the data. */
#define INFLATION_SHARE 8u /* The keys of chunks add less than this part of a string. */
#define LZ4_RATIO_MAX 255u

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t minus(uint64_t a, uint64_t b)
{
    return a > b ? a - b : 0;
}

bool string_form_compress_chunk(struct shard *shard, struct slice chunk)
{
    shard->packed.size = 0;
    return shard->config->compress_above_size != 0 && chunk.size > VALUE_INLINE_MAX &&
           bitmap_count(chunk.data, 0, 8 * chunk.size) < chunk.size / SPARSE_BYTES_PER_BIT &&
           compress_pack(chunk, &shard->packed);
}

uint64_t string_form_stored_size(const struct item *item)
{
    if (!item->exists) return 0;
    return item->entry != NULL ? keydir_info(item->entry).value_size : item->value.size;
}

/* ---- costs ----------------------------------------------------------------------------------- */

/* Of the chunks for @size bytes without holes. */
static struct conversion_cost dense_cost(uint64_t size, uint64_t chunk_size)
{
    const uint64_t count = (size + chunk_size - 1) / chunk_size;
    return (struct conversion_cost){size + count * STRING_CHUNK_KEY_SIZE, count * CHUNK_MEMORY};
}

/* Estimates the cost of @bytes as chunks. A string that stays plain pays for this with each change. */
static struct conversion_cost sampled_cost(struct shard *shard, struct slice bytes)
{
    const uint64_t chunk_size = shard->config->string_chunk_size;
    const uint64_t count = (bytes.size + chunk_size - 1) / chunk_size;
    struct conversion_cost cost = {METADATA_SUBKEYS_SIZE, METADATA_SUBKEYS_SIZE};
    for (uint64_t i = 0; i < SAMPLES; i++) {
        const uint64_t first = count * i / SAMPLES;
        const uint64_t weight = count * (i + 1) / SAMPLES - first;
        const uint64_t offset = first * chunk_size;
        if (weight == 0) continue;
        const struct slice chunk = bitmap_trim(
            slice_of(bytes.data + offset, smaller(chunk_size, bytes.size - offset)));
        if (chunk.size == 0) continue;
        const uint64_t size = string_form_compress_chunk(shard, chunk) ? shard->packed.size
                                                                       : chunk.size;
        cost.size += weight * (size + STRING_CHUNK_KEY_SIZE);
        cost.memory += weight * CHUNK_MEMORY;
    }
    return cost;
}

/* About the most that the command can fill of holes. Each argument after the key may begin a chunk. */
static uint64_t written_size(const struct eval *eval, uint64_t chunk_size)
{
    uint64_t size = 0;
    for (uint32_t i = 2; i < eval->count; i++) size += eval->args[i].size + chunk_size;
    return size;
}

/* Whether a partial change compresses a plain string of @size bytes. */
static bool is_compressible(const struct shard *shard, uint64_t size)
{
    const uint64_t above = shard->config->compress_above_size;
    return above != 0 && size > above && size <= PREPARE_ABOVE;
}

/* ---- from plain to chunks -------------------------------------------------------------------- */

bool string_form_admits_chunks(struct eval *eval, const struct string_form_plain *plain)
{
    struct shard *shard = eval->shard;
    const uint64_t chunk_size = shard->config->string_chunk_size;
    const uint64_t old_size = plain->bytes.size;
    CHECK(chunk_size > 0);
    const uint64_t filled_size = plain->is_result
                                     ? plain->new_size
                                     : smaller(old_size + written_size(eval, chunk_size),
                                               plain->new_size);
    if (cluster_options_is_layout_compact(shard))
        return conversion_admit(shard, eval->database, CONVERSION_ALLOWANCE,
                                dense_cost(filled_size, chunk_size));

    /* A string that is built in parts, or gets a large hole, has hardly any data to convert. */
    if (old_size <= 2 * chunk_size || filled_size < plain->new_size / 2) {
        return old_size < chunk_size || eviction_frees_index(&shard->eviction) ||
               memory_admits(shard, MEMORY_BULK, old_size / chunk_size * CHUNK_MEMORY);
    }

    const uint64_t plain_size = is_compressible(shard, plain->new_size) ? plain->stored_size
                                                                        : old_size;
    struct conversion_cost cost = sampled_cost(shard, plain->bytes);
    cost.size = minus(cost.size, plain_size);
    const bool inflates = cost.size > plain_size / INFLATION_SHARE;
    return conversion_admit(shard, eval->database,
                            inflates ? CONVERSION_INFLATING : CONVERSION_SLIGHT, cost);
}

/* ---- from chunks to plain -------------------------------------------------------------------- */

/* A plain string stores its holes, so it may be the larger form. */
static bool admits_plain(struct eval *eval, const struct metadata *metadata, uint32_t database,
                         uint64_t size)
{
    if (size > eval_value_max(eval)) return false;
    const uint64_t filled_size = smaller(metadata->count * metadata->chunk_size,
                                         metadata->bit_count);
    const uint64_t holes_size = minus(size, filled_size + written_size(eval, metadata->chunk_size));
    const struct conversion_cost cost = {
        .size = minus(holes_size / (is_compressible(eval->shard, size) ? LZ4_RATIO_MAX : 1),
                      metadata->count * STRING_CHUNK_KEY_SIZE)};
    return conversion_admit(eval->shard, database, CONVERSION_HEADROOM, cost);
}

bool string_form_keeps_chunks(struct eval *eval, const struct metadata *metadata, uint64_t new_size)
{
    const uint64_t chunk_size = metadata->chunk_size;
    if (!cluster_options_is_layout_compact(eval->shard)) return true;
    const uint64_t size = smaller(written_size(eval, chunk_size), new_size);
    return conversion_fits(eval->shard, eval->database, CONVERSION_KEEP,
                           dense_cost(size, chunk_size)) ||
           !admits_plain(eval, metadata, eval->database, new_size);
}

bool string_form_copies_chunks(struct eval *eval, const struct metadata *metadata,
                               uint32_t database)
{
    const uint64_t chunk_size = metadata->chunk_size;
    return !cluster_options_is_layout_compact(eval->shard) ||
           conversion_admit(eval->shard, database, CONVERSION_ALLOWANCE,
                            dense_cost(metadata->count * chunk_size, chunk_size)) ||
           !admits_plain(eval, metadata, database, metadata->string_size);
}

void string_form_note_chunk(struct shard *shard, const struct item *before, uint64_t size)
{
    struct conversion_cost cost = {size + STRING_CHUNK_KEY_SIZE, CHUNK_MEMORY};
    if (before->exists)
        cost = (struct conversion_cost){.size = minus(size, string_form_stored_size(before))};
    conversion_reserve(shard, cost);
}
