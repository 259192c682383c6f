#include "node/types/bloom_key.h"

#include "node/engine/cluster_version.h"
#include "node/types/collection_inner.h"
#include "node/types/string_key.h"
#include "storage/format/string_chunk.h"

#define AHEAD_COUNT_MAX 256u /* Probes whose chunks are read from disk together. */
/* An absent item passes this many probes of a full layer once in 16 times, so further ones are not read ahead. */
#define LIKELY_PROBES 4u
#define PROBES_PER_UNIT 8u
#define CORRUPT_TEXT "ERR the Bloom filter stored at this key is corrupt: restore or delete the key"

STATIC_CHECK(BLOOM_BITS_OFFSET + BLOOM_SIZE_MAX <= STRING_SIZE_MAX, "a filter fits in its chunks");

/* ---- parameters ------------------------------------------------------------------------------- */

struct bloom_key *bloom_key_open(struct eval *eval, struct slice key)
{
    struct collection *collection = collection_open(eval, key, KEY_BLOOM);
    if (!collection_exists(collection)) return NULL;
    struct bloom_key *filter = task_alloc(eval, sizeof *filter);
    *filter = (struct bloom_key){.eval = eval,
                                 .collection = collection,
                                 .string = string_key_open_filter(collection),
                                 .bloom.layers = task_buf(eval)};

    uint8_t head[BLOOM_HEAD_SIZE];
    string_key_read(filter->string, 0, head, sizeof head);
    const uint64_t size = bloom_encoded_size(head);
    uint8_t *bytes = task_alloc(eval, size);
    string_key_read(filter->string, 0, bytes, size);
    if (!bloom_decode(&filter->bloom, slice_of(bytes, size), collection->metadata.added_count,
                      collection->metadata.string_size))
        task_fail_broken(eval, CORRUPT_TEXT);
    return filter;
}

uint64_t bloom_key_count(struct eval *eval, struct slice key)
{
    return collection_open(eval, key, KEY_BLOOM)->metadata.added_count;
}

void bloom_key_require(struct eval *eval, enum bloom_status status, const char *invalid)
{
    if (status == BLOOM_INVALID) task_fail(eval, invalid);
    if (status == BLOOM_TOO_BIG)
        task_fail(eval, "TOOBIG a Bloom filter must not exceed 511 MiB: divide the items among "
                        "several keys, or allow a higher error rate");
    if (status == BLOOM_LEGACY)
        task_fail(eval, "ERR the Bloom filter has a format of RedisBloom 1, which FlashKV does "
                        "not store: add its items to a new filter");
}

/* Call when the filter has new layers or counts. */
static void store_parameters(struct bloom_key *filter)
{
    struct eval *eval = filter->eval;
    struct buf *encoded = &eval->shard->packed;
    if (!eval_string_fits(eval, filter->bloom.size)) task_abort(eval);
    string_key_grow(filter->string, BLOOM_BITS_OFFSET + filter->bloom.size);
    task_work(eval, bloom_layer_count(&filter->bloom));
    encoded->size = 0;
    bloom_encode(&filter->bloom, encoded);
    const struct slice bytes = slice_of(
        memcpy(task_alloc(eval, encoded->size), encoded->data, encoded->size), encoded->size);
    string_key_write(filter->string, 0, bytes);
}

struct bloom_key *bloom_key_create(struct eval *eval, struct slice key, const struct bloom *bloom,
                                   uint64_t expiry_ms)
{
    if (!eval_requires_level(
            eval, WIRE_LEVEL_FINALIZE,
            "ERR Bloom filters require cluster version 9: " CLUSTER_VERSION_ADVICE))
        task_abort(eval);
    struct collection *collection = collection_create(eval, key, KEY_BLOOM, expiry_ms);
    struct bloom_key *filter = task_alloc(eval, sizeof *filter);
    *filter = (struct bloom_key){
        .eval = eval,
        .collection = collection,
        .string = string_key_create_filter(collection, BLOOM_BITS_OFFSET, BLOOM_CHUNK_SIZE),
        .bloom = *bloom};
    store_parameters(filter);
    return filter;
}

void bloom_key_advance(struct bloom_key *filter, const struct bloom *later)
{
    CHECK(bloom_precedes(&filter->bloom, later));
    filter->bloom = *later;
    store_parameters(filter);
}

/* Metadata without any event would pass for a copy that a split has made. */
void bloom_key_commit(struct bloom_key *filter, enum metadata_event event)
{
    CHECK(event != EVENT_NONE);
    collection_event(filter->collection, event);
    filter->collection->metadata.added_count = filter->bloom.item_count;
    string_key_commit(filter->string, EVENT_NONE);
}

/* ---- items ------------------------------------------------------------------------------------ */

/* The position of a command among the probes of its items. Layers are tested from the last to the first. */
struct probe {
    struct bloom_items items;
    struct bloom_hash hash;
    uint32_t layer;
    uint64_t number;
};

static struct probe first_probe(const struct bloom_key *filter, struct bloom_items items)
{
    task_work(filter->eval, 1 + 2 * items.next->size / WORK_BITMAP_BYTES_PER_UNIT);
    return (struct probe){.items = items,
                          .hash = bloom_hash(*items.next),
                          .layer = bloom_layer_count(&filter->bloom) - 1};
}

static uint64_t bit_of(const struct bloom_key *filter, const struct probe *probe)
{
    return 8 * BLOOM_BITS_OFFSET +
           bloom_bit(bloom_layer(&filter->bloom, probe->layer), probe->hash, probe->number);
}

/* Reads the chunks of @probe and of those that probably follow. An add needs all probes of the last layer. */
static COLD void fetch_ahead(struct bloom_key *filter, struct probe probe)
{
    uint64_t offsets[AHEAD_COUNT_MAX];
    uint64_t wanted_count = UINT64_MAX;
    uint32_t count = 0;
    while (count < AHEAD_COUNT_MAX) {
        if (probe.number < wanted_count &&
            probe.number < bloom_layer(&filter->bloom, probe.layer)->probe_count) {
            offsets[count++] = bit_of(filter, &probe) / 8;
            probe.number++;
        } else if (probe.layer > 0) {
            probe.layer--;
            probe.number = 0;
            wanted_count = LIKELY_PROBES;
        } else if (probe.items.count > 1) {
            probe = first_probe(filter,
                                (struct bloom_items){probe.items.next + 1, probe.items.count - 1});
            wanted_count = UINT64_MAX;
        } else {
            break;
        }
    }
    string_key_fetch(filter->string, offsets, count);
}

/* Returns the byte with the @bit of @probe. */
static uint8_t read_byte(struct bloom_key *filter, const struct probe *probe, uint64_t bit)
{
    uint8_t byte = 0;
    if (probe->number % PROBES_PER_UNIT == 0) task_work(filter->eval, 1);
    while (!string_key_try_read(filter->string, bit / 8, &byte)) fetch_ahead(filter, *probe);
    return byte;
}

static bool is_in_layer(struct bloom_key *filter, struct probe probe)
{
    for (; probe.number < bloom_layer(&filter->bloom, probe.layer)->probe_count; probe.number++) {
        const uint64_t bit = bit_of(filter, &probe);
        if ((read_byte(filter, &probe, bit) >> bit % 8 & 1) == 0) return false;
    }
    return true;
}

static bool is_in_any_layer(struct bloom_key *filter, struct probe probe)
{
    for (; !is_in_layer(filter, probe); probe.layer--) {
        if (probe.layer == 0) return false;
    }
    return true;
}

bool bloom_key_has(struct bloom_key *filter, struct bloom_items items)
{
    return is_in_any_layer(filter, first_probe(filter, items));
}

enum bloom_add bloom_key_add(struct bloom_key *filter, struct bloom_items items)
{
    struct bloom *bloom = &filter->bloom;
    struct probe probe = first_probe(filter, items);
    if (is_in_any_layer(filter, probe)) return BLOOM_ADD_PRESENT;
    if (bloom_last_layer(bloom)->item_count >= bloom_last_layer(bloom)->capacity) {
        if ((bloom->options & BLOOM_NO_SCALING) != 0) return BLOOM_ADD_FULL;
        const enum bloom_status status = bloom_grow(bloom);
        if (status == BLOOM_INVALID) return BLOOM_ADD_EXHAUSTED;
        bloom_key_require(filter->eval, status, NULL);
        store_parameters(filter);
        probe.layer++;
    }

    for (; probe.number < bloom_last_layer(bloom)->probe_count; probe.number++) {
        const uint64_t bit = bit_of(filter, &probe);
        const uint8_t byte = read_byte(filter, &probe, bit) | (uint8_t)(1u << bit % 8);
        string_key_write(filter->string, bit / 8, slice_of(&byte, 1));
    }
    bloom_last_layer(bloom)->item_count++;
    bloom->item_count++;
    return BLOOM_ADD_NEW;
}

/* ---- bytes ------------------------------------------------------------------------------------ */

bool bloom_key_next(struct bloom_key *filter, const struct bloom_layer *layer,
                    struct rdb_extent *extent)
{
    const uint64_t begin = BLOOM_BITS_OFFSET + layer->offset;
    uint64_t offset = begin + extent->offset;
    if (!string_key_next(filter->string, &offset, begin + layer->size, &extent->bytes))
        return false;
    extent->offset = offset - begin;
    return true;
}

void bloom_key_reply(struct bloom_key *filter, uint64_t offset, uint64_t size)
{
    string_key_reply(filter->string, BLOOM_BITS_OFFSET + offset, BLOOM_BITS_OFFSET + offset + size);
}

void bloom_key_write(struct bloom_key *filter, uint64_t offset, struct slice bytes)
{
    string_key_write(filter->string, BLOOM_BITS_OFFSET + offset, bytes);
}
