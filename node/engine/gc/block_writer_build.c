/* block_writer_build.c - builds the blocks of one collection, before its first block and after its last one. */
#include "node/engine/cluster_version.h"
#include "node/engine/gc/block_writer.h"
#include "node/engine/view.h"
#include "node/runtime/context.h"
#include "node/runtime/counters.h"
#include "storage/format/compress.h"
#include "storage/store_disk.h"
#include "storage/store_value.h"

/* A block ends at this size, which can be read without a disk thread, unless its key would then cost more than 2
 * bytes per entry. */
#define SIZE_SOFT (112u * KIB)
#define COUNT_SOFT 64u
#define SKIPS_MAX 4096u /* Entries that must stay loose, within one block. */

enum outcome { BUILT, NOTHING, WAITS };

struct build {
    struct shard *shard;
    const struct block_writer_target *target;
    const struct keydir *keys;
    int64_t budget;
    bool is_reverse;
    struct block_key
        edge; /* The outermost block in this direction; its count is 0 if there is none. */
    /* The next block, in the direction of the walk. */
    const struct keydir_entry *entries[BLOCK_COUNT_MAX];
    uint32_t offsets[BLOCK_COUNT_MAX + 1];
    uint32_t count;
    struct buf values, encoded;
};

uint64_t block_writer_margin(const struct shard *shard)
{
    return shard->config->block_entry_count / 4;
}

struct effect block_writer_marker(struct buf *key, uint16_t space, const struct element_id *id)
{
    return (struct effect){.kind = EFFECT_PUT,
                           .flags = EFFECT_FLAGS_OF(KEY_NEWER_SUBKEY),
                           .space = space,
                           .key = element_prefix(key, id, ELEMENT_MASK)};
}

enum err block_writer_read(struct shard *shard, struct fetch **fetch,
                           const struct keydir_entry *entry, uint64_t size_max, struct buf *out)
{
    struct slice value = {0};
    if (keydir_entry_value_size(entry) > size_max) return ERR_TOO_BIG;
    if (keydir_entry_inline(entry) || !fetch_has(&shard->fetches, *fetch, entry, &value)) {
        enum err err = store_value_now(shard->store, entry, &value);
        if (err == OK && entry->is_packed)
            return compress_raw_size(value) > size_max ? ERR_TOO_BIG : compress_unpack(value, out);
        if (err == ERR_AGAIN) {
            const bool is_awaited = shard->block_writer.stalls_pushes;
            const struct fetch_limits limits = {.value_max = 3 * size_max,
                                                .kept_max = UINT64_MAX,
                                                .total_max = UINT64_MAX,
                                                .flow.is_background = !is_awaited};
            err = fetch_value(&shard->fetches, fetch, shard->store, entry, limits, &value);
        }
        if (err != OK) return err;
    }
    if (value.size > size_max) return ERR_TOO_BIG;
    buf_append(out, value.data, value.size);
    return OK;
}

void block_writer_change(struct shard *shard, struct effect effect)
{
    struct buf compressed = {0};
    const uint64_t above = shard->config->compress_above_size;
    if (above != 0 && effect.value.size > above && effect.value.size > VALUE_INLINE_MAX &&
        compress_pack(effect.value, &compressed)) {
        effect.flags |= EFFECT_FLAG_LZ4;
        effect.value = buf_slice(&compressed);
    }
    view_change(shard, effect);
    buf_close(&compressed);
}

/* Returns the number of applied loose entries beyond the edge and within the margins, and the *@rank of the nearest. */
static uint64_t locate(const struct build *build, uint64_t *rank)
{
    const struct block_writer_target *target = build->target;
    const uint8_t section = element_section_of(target->type);
    const uint64_t margin = block_writer_margin(build->shard);
    const struct order_range loose = order_range(build->shard, target->space, &target->id, section,
                                                 true);
    uint64_t inner = margin; /* Entries that are not beyond the edge. */
    if (build->edge.count > 0) {
        struct buf *key = &build->shard->block_writer.key;
        (void)element_prefix(key, &target->id, section);
        buf_append(key, build->is_reverse ? build->edge.first : build->edge.last,
                   build->edge.name_size);
        if (!build->is_reverse) buf_u8(key, 0);
        inner = order_rank(&loose, buf_slice(key));
        if (build->is_reverse) inner = order_count(&loose) - inner;
    }
    *rank = loose.applied.base + (build->is_reverse ? order_count(&loose) - 1 - inner : inner);
    return order_count(&loose) > inner + margin ? order_count(&loose) - inner - margin : 0;
}

static bool is_full(const struct build *build)
{
    return build->count == build->shard->config->block_entry_count ||
           (build->count >= COUNT_SOFT && build->values.size >= SIZE_SOFT);
}

/* Collects the entries of the next block. Values that are not in memory are requested together. */
static enum outcome gather(struct build *build)
{
    struct shard *shard = build->shard;
    const struct block_writer *writer = &shard->block_writer;
    struct keydir_cursor cursor;
    uint64_t rank = 0;
    uint64_t left = locate(build, &rank);
    enum outcome outcome = BUILT;
    if (left < shard->config->block_entry_count) return NOTHING;
    const struct keydir_entry *entry = keydir_at(build->keys, rank, &cursor);
    build->values.size = build->count = 0;
    for (uint32_t seen = 0; !is_full(build) && seen - build->count < SKIPS_MAX; seen++) {
        if (left-- == 0) return NOTHING;
        if (seen > 0) entry = build->is_reverse ? keydir_previous(&cursor) : keydir_next(&cursor);
        const struct slice key = keydir_entry_key(entry);
        build->budget--;
        if (!writer->is_pressed && revision_index(entry->revision) > writer->old_index)
            return NOTHING;
        if (key.size != ELEMENT_PREFIX_SIZE + block_name_size(build->target->type)) continue;
        if (batches_find(&shard->batches, build->target->space, key).is_in_flight) continue;
        if (keydir_entry_value_size(entry) > BLOCK_VALUE_SIZE_MAX) continue;
        build->budget -= keydir_entry_value_size(entry) / 256;
        const enum err err = block_writer_read(shard, &shard->block_writer.fetch, entry,
                                               BLOCK_VALUE_SIZE_MAX, &build->values);
        if (err == ERR_AGAIN) outcome = WAITS;
        if (err != OK && err != ERR_AGAIN) continue;
        build->entries[build->count++] = entry;
        build->offsets[build->count] = (uint32_t)build->values.size;
    }
    return build->count > 0 ? outcome : NOTHING;
}

/* Encodes the gathered entries, and makes their block the edge. */
static void encode(struct build *build)
{
    struct element entries[BLOCK_COUNT_MAX];
    const struct block_key *edge = &build->edge;
    struct block_key key = {.name_size = block_name_size(build->target->type),
                            .count = (uint16_t)build->count,
                            .serial = build->is_reverse ? edge->serial - 1 : edge->serial + 1,
                            .base = build->is_reverse ? edge->base - build->count
                                                      : edge->base + edge->count};
    (void)buf_reserve(&build->values, 1); /* All values may be empty. */
    for (uint32_t i = 0; i < key.count; i++) {
        const uint32_t at = build->is_reverse ? key.count - 1u - i : i;
        const uint8_t *name = keydir_entry_key(build->entries[at]).data + ELEMENT_PREFIX_SIZE;
        entries[i] = (struct element){
            .name = slice_of(name, key.name_size),
            .value = slice_of(build->values.data + build->offsets[at],
                              build->offsets[at + 1] - build->offsets[at])};
        if (i == 0) memcpy(key.first, name, key.name_size);
        if (i + 1 == key.count) memcpy(key.last, name, key.name_size);
    }
    build->encoded.size = 0;
    block_encode(&key, entries, &build->encoded);
    build->edge = key;
}

static void write_block(struct build *build)
{
    struct shard *shard = build->shard;
    struct block_writer *writer = &shard->block_writer;
    const struct block_writer_target *target = build->target;
    if (build->edge.count == 0)
        view_change(shard, block_writer_marker(&writer->key, target->space, &target->id));
    encode(build);
    block_writer_change(shard, (struct effect){.kind = EFFECT_PUT,
                                               .space = target->space,
                                               .key = block_key_encode(&writer->key, &target->id,
                                                                       ELEMENT_BLOCK, &build->edge),
                                               .value = buf_slice(&build->encoded)});
    for (uint32_t i = 0; i < build->count; i++) {
        view_add(shard, &(struct effect){.kind = EFFECT_DELETE,
                                         .flags = EFFECT_FLAG_JOINED,
                                         .space = target->space,
                                         .previous_revision = build->entries[i]->revision,
                                         .key = keydir_entry_key(build->entries[i])});
    }
    build->budget -= (int64_t)(build->encoded.size / KIB);
    shard->core->stats.blocks_written++;
    fetch_end(writer->fetch);
    writer->fetch = NULL;
}

/* True: there may be more to do in this direction. */
static bool extend(struct build *build, bool is_reverse)
{
    struct shard *shard = build->shard;
    const struct keydir_entry *edge = NULL;
    const struct order_range blocks = order_range(shard, build->target->space, &build->target->id,
                                                  ELEMENT_BLOCK, false);
    build->is_reverse = is_reverse;
    build->edge = (struct block_key){0};
    if (order_count(&blocks) > 0) {
        order_list(&blocks, is_reverse ? 0 : order_count(&blocks) - 1, 1, &edge);
        if (!block_key_decode(keydir_entry_key(edge), &build->edge)) return false;
    }
    do {
        const enum outcome outcome = gather(build);
        if (outcome != BUILT) return outcome == WAITS;
        if (!store_fits(shard->store, batches_open_size(&shard->batches) + build->values.size) ||
            !cluster_version_use(shard, WIRE_LEVEL_LARGE))
            return false;
        write_block(build);
    } while (build->budget > 0);
    return true;
}

bool block_writer_build(struct shard *shard, const struct block_writer_target *target,
                        int64_t *budget)
{
    struct build build = {.shard = shard,
                          .target = target,
                          .keys = store_keydir(shard->store, target->space),
                          .budget = *budget};
    const bool has_more = extend(&build, false) || extend(&build, true);
    buf_close(&build.values);
    buf_close(&build.encoded);
    *budget = build.budget;
    return has_more;
}
