#include "node/types/bloom.h"

#include <math.h>

#include "node/types/murmur.h"
#include "storage/base/check.h"

/* With these digits, sizes are rounded as in RedisBloom. */
#define LN_2 0.693147180559945
#define LN_2_SQUARED 0.480453013918201
#define HASH_SEED UINT64_C(0xC6A4A7935BD1E995)
#define COUNT_MAX (UINT64_C(1) << 52) /* For one layer, so that no total overflows. */
#define CURRENT_OPTIONS ((uint32_t)(BLOOM_EXACT_SIZES | BLOOM_HASH_64))
#define KNOWN_OPTIONS 15u

STATIC_CHECK(BLOOM_HEAD_SIZE + BLOOM_LAYERS_MAX * BLOOM_LAYER_SIZE <= BLOOM_BITS_OFFSET &&
                 BLOOM_BITS_OFFSET % BLOOM_CHUNK_SIZE == 0,
             "the parameters have chunks of their own");

const struct bloom_layer *bloom_layer_at(const struct bloom *bloom, uint64_t offset)
{
    if (offset >= bloom->size) return NULL;
    const struct bloom_layer *layer = bloom_last_layer(bloom);
    while (layer->offset > offset) layer--;
    return layer;
}

struct bloom_hash bloom_hash(struct slice item)
{
    const uint64_t first = murmur_hash(item, HASH_SEED);
    return (struct bloom_hash){first, murmur_hash(item, first)};
}

/* ---- building --------------------------------------------------------------------------------- */

enum bloom_status bloom_begin(struct bloom *bloom, uint64_t options, uint64_t expansion,
                              uint64_t layer_count)
{
    bloom->layers->size = 0;
    *bloom = (struct bloom){
        .layers = bloom->layers, .options = (uint32_t)options, .expansion = (uint32_t)expansion};
    if (options > KNOWN_OPTIONS || expansion > UINT32_MAX || layer_count == 0 ||
        layer_count > BLOOM_LAYERS_MAX)
        return BLOOM_INVALID;
    return (options & ~(uint64_t)BLOOM_NO_SCALING) == CURRENT_OPTIONS ? BLOOM_OK : BLOOM_LEGACY;
}

/* RedisBloom rejects a layer whose probes do not follow from its bits per item. */
enum bloom_status bloom_append(struct bloom *bloom, struct bloom_layer layer, uint64_t bit_count,
                               uint64_t exponent)
{
    if (!(layer.error_rate > 0 && layer.error_rate < 1) || layer.probe_count == 0 ||
        layer.probe_count > BLOOM_PROBES_MAX ||
        (double)layer.probe_count != ceil(LN_2 * layer.bits_per_item) || layer.size == 0 ||
        bit_count % 8 != 0 || bit_count / 8 != layer.size || layer.capacity == 0 ||
        layer.capacity > COUNT_MAX || layer.item_count > COUNT_MAX ||
        bloom_layer_count(bloom) == BLOOM_LAYERS_MAX)
        return BLOOM_INVALID;
    if (exponent != 0) return BLOOM_LEGACY;
    if (layer.size > BLOOM_SIZE_MAX - bloom->size) return BLOOM_TOO_BIG;

    layer.offset = bloom->size;
    bloom->size += layer.size;
    bloom->item_count += layer.item_count;
    buf_append(bloom->layers, &layer, sizeof layer);
    return BLOOM_OK;
}

static enum bloom_status add_layer(struct bloom *bloom, double error_rate, double capacity)
{
    if (!(error_rate > 0 && error_rate < 1)) return BLOOM_INVALID;
    const double bits_per_item = -log(error_rate) / LN_2_SQUARED;
    const double bits = capacity * bits_per_item;
    if (bits > 8.0 * BLOOM_SIZE_MAX || capacity > (double)COUNT_MAX) return BLOOM_TOO_BIG;

    const uint64_t word_count = bits < 1 ? 1 : ((uint64_t)bits + 63) / 64;
    const struct bloom_layer layer = {.capacity = (uint64_t)capacity,
                                      .error_rate = error_rate,
                                      .bits_per_item = bits_per_item,
                                      .probe_count = (uint64_t)ceil(LN_2 * bits_per_item),
                                      .size = 8 * word_count};
    return bloom_append(bloom, layer, 8 * layer.size, 0);
}

/* The rates of all layers add up to at most the requested one. */
enum bloom_status bloom_create(struct bloom *bloom, double error_rate, uint64_t capacity,
                               uint32_t expansion, bool is_scaling)
{
    const uint32_t options = CURRENT_OPTIONS | (is_scaling ? 0u : BLOOM_NO_SCALING);
    CHECK(bloom_begin(bloom, options, expansion, 1) == BLOOM_OK);
    return add_layer(bloom, is_scaling ? error_rate / 2 : error_rate, (double)capacity);
}

enum bloom_status bloom_grow(struct bloom *bloom)
{
    const struct bloom_layer *last = bloom_last_layer(bloom);
    return add_layer(bloom, last->error_rate / 2, (double)last->capacity * bloom->expansion);
}

bool bloom_precedes(const struct bloom *bloom, const struct bloom *later)
{
    if (bloom->options != later->options || bloom->expansion != later->expansion ||
        bloom_layer_count(bloom) > bloom_layer_count(later))
        return false;
    for (uint32_t at = 0; at < bloom_layer_count(bloom); at++) {
        const struct bloom_layer *a = bloom_layer(bloom, at);
        const struct bloom_layer *b = bloom_layer(later, at);
        if (a->size != b->size || a->probe_count != b->probe_count) return false;
    }
    return true;
}

/* ---- encodings -------------------------------------------------------------------------------- */

static void put_rates(const struct bloom_layer *layer, struct buf *out)
{
    buf_append(out, &layer->error_rate, sizeof(double));
    buf_append(out, &layer->bits_per_item, sizeof(double));
}

static void read_rates(struct reader *in, struct bloom_layer *layer)
{
    memcpy(&layer->error_rate, &(uint64_t){reader_u64(in)}, sizeof(double));
    memcpy(&layer->bits_per_item, &(uint64_t){reader_u64(in)}, sizeof(double));
}

static void put_head(const struct bloom *bloom, struct buf *out)
{
    buf_u32(out, bloom_layer_count(bloom));
    buf_u32(out, bloom->options);
    buf_u32(out, bloom->expansion);
}

static enum bloom_status read_head(struct bloom *bloom, struct reader *in, uint32_t *layer_count)
{
    *layer_count = reader_u32(in);
    const uint32_t options = reader_u32(in);
    const uint32_t expansion = reader_u32(in);
    const enum bloom_status status = bloom_begin(bloom, options, expansion, *layer_count);
    return in->bad ? BLOOM_INVALID : status;
}

void bloom_encode(const struct bloom *bloom, struct buf *out)
{
    put_head(bloom, out);
    for (uint32_t at = 0; at < bloom_layer_count(bloom); at++) {
        const struct bloom_layer *layer = bloom_layer(bloom, at);
        buf_u64(out, layer->capacity);
        buf_u64(out, layer == bloom_last_layer(bloom) ? 0 : layer->item_count);
        put_rates(layer, out);
        buf_u32(out, (uint32_t)layer->size);
        buf_u32(out, (uint32_t)layer->probe_count);
    }
}

uint64_t bloom_encoded_size(const uint8_t head[BLOOM_HEAD_SIZE])
{
    const uint64_t count = get_u32(head);
    return BLOOM_HEAD_SIZE + (count <= BLOOM_LAYERS_MAX ? count * BLOOM_LAYER_SIZE : 0);
}

bool bloom_decode(struct bloom *bloom, struct slice bytes, uint64_t item_count,
                  uint64_t string_size)
{
    struct reader in = reader_of(bytes);
    uint32_t left = 0;
    if (read_head(bloom, &in, &left) != BLOOM_OK) return false;
    for (; left > 0; left--) {
        struct bloom_layer layer = {.capacity = reader_u64(&in)};
        layer.item_count = reader_u64(&in);
        read_rates(&in, &layer);
        layer.size = reader_u32(&in);
        layer.probe_count = reader_u32(&in);
        if (left == 1) layer.item_count = item_count - bloom->item_count;
        if (in.bad || bloom_append(bloom, layer, 8 * layer.size, 0) != BLOOM_OK) return false;
    }
    return BLOOM_BITS_OFFSET + bloom->size == string_size;
}

void bloom_encode_header(const struct bloom *bloom, struct buf *out)
{
    buf_u64(out, bloom->item_count);
    put_head(bloom, out);
    for (uint32_t at = 0; at < bloom_layer_count(bloom); at++) {
        const struct bloom_layer *layer = bloom_layer(bloom, at);
        buf_u64(out, layer->size);
        buf_u64(out, 8 * layer->size);
        buf_u64(out, layer->item_count);
        put_rates(layer, out);
        buf_u32(out, (uint32_t)layer->probe_count);
        buf_u64(out, layer->capacity);
        buf_u8(out, 0);
    }
}

enum bloom_status bloom_decode_header(struct bloom *bloom, struct slice bytes)
{
    struct reader in = reader_of(bytes);
    const uint64_t item_count = reader_u64(&in);
    uint32_t left = 0;
    enum bloom_status status = read_head(bloom, &in, &left);
    for (; left > 0 && status == BLOOM_OK; left--) {
        struct bloom_layer layer = {.size = reader_u64(&in)};
        const uint64_t bit_count = reader_u64(&in);
        layer.item_count = reader_u64(&in);
        read_rates(&in, &layer);
        layer.probe_count = reader_u32(&in);
        layer.capacity = reader_u64(&in);
        const uint8_t exponent = reader_u8(&in);
        status = in.bad ? BLOOM_INVALID : bloom_append(bloom, layer, bit_count, exponent);
    }
    if (status != BLOOM_OK) return status;
    return in.at == in.end && item_count == bloom->item_count ? BLOOM_OK : BLOOM_INVALID;
}
