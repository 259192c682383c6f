/* bloom.h - scalable Bloom filters with the hash, sizes and growth of RedisBloom, so that both can load each other's.
 *
 * A filter is a sequence of layers. Each is a bit array in which an item sets several bits, its probes. Items go into
 * the last layer; when that is full, a larger one with half its error rate is added. This module has the parameters
 * and their encodings, not the bits. All numbers are little-endian.
 *
 *   stored     0 u32 layers   4 u32 options   8 u32 expansion   12 the layers   BLOOM_BITS_OFFSET their bit arrays
 *     layer    0 u64 capacity   8 u64 items, but 0 in the last   16 f64 error rate   24 f64 bits per item
 *              32 u32 bytes   36 u32 probes
 *
 * The total of the items is in the key's metadata, so an add changes only that and the bits. The room for further
 * layers is a hole, which costs nothing.
 *
 *   header of BF.SCANDUMP   u64 items, u32 layers, u32 options, u32 expansion, and the layers
 *     layer    u64 bytes, u64 bits, u64 items, f64 error rate, f64 bits per item, u32 probes, u64 capacity, u8 0 */
#ifndef KV_TYPES_BLOOM_H
#define KV_TYPES_BLOOM_H

#include "storage/base/bytes.h"
#include "storage/base/limits.h"

/* The error rate has underflowed before a filter has this many layers, or a layer this many probes. */
#define BLOOM_LAYERS_MAX 1100u
#define BLOOM_PROBES_MAX 1100u
#define BLOOM_SIZE_MAX (511u * MIB) /* Of all bit arrays. */
#define BLOOM_HEAD_SIZE 12u
#define BLOOM_LAYER_SIZE 40u
#define BLOOM_BITS_OFFSET 44032u
/* An add rewrites one chunk for each probe. Smaller ones take more index memory than the bits themselves. */
#define BLOOM_CHUNK_SIZE 128u

/* RedisBloom's. Releases before 2.0 made filters without the first two. */
enum bloom_option { BLOOM_EXACT_SIZES = 1, BLOOM_HASH_64 = 4, BLOOM_NO_SCALING = 8 };

enum bloom_status {
    BLOOM_OK,
    BLOOM_INVALID,
    BLOOM_TOO_BIG, /* The bit arrays exceed BLOOM_SIZE_MAX. */
    BLOOM_LEGACY,  /* It has the 32-bit hash, or sizes that are powers of two. */
};

struct bloom_layer {
    uint64_t capacity, item_count;
    double error_rate, bits_per_item;
    uint64_t probe_count;
    uint64_t size;   /* Of its bit array. */
    uint64_t offset; /* Of that, among all bit arrays. */
};

/* Initialize with `layers`, and zeros. */
struct bloom {
    struct buf *layers; /* The caller's, with an array of struct bloom_layer. */
    uint32_t options, expansion;
    uint64_t item_count, size; /* The totals of the layers. */
};

struct bloom_hash {
    uint64_t first, step;
};

static inline uint32_t bloom_layer_count(const struct bloom *bloom)
{
    return (uint32_t)(bloom->layers->size / sizeof(struct bloom_layer));
}
/* Valid until a layer is added. */
static inline struct bloom_layer *bloom_layer(const struct bloom *bloom, uint32_t at)
{
    return (struct bloom_layer *)(void *)bloom->layers->data + at;
}
static inline struct bloom_layer *bloom_last_layer(const struct bloom *bloom)
{
    return bloom_layer(bloom, bloom_layer_count(bloom) - 1);
}
/* The layer whose bit array contains the byte at @offset, or NULL. */
const struct bloom_layer *bloom_layer_at(const struct bloom *bloom, uint64_t offset);

struct bloom_hash bloom_hash(struct slice item);
/* The bit that @probe selects, counted over all arrays. Bit 0 is the lowest of its byte, unlike in SETBIT. */
static inline uint64_t bloom_bit(const struct bloom_layer *layer, struct bloom_hash hash,
                                 uint64_t probe)
{
    return 8 * layer->offset + (hash.first + probe * hash.step) % (8 * layer->size);
}

/* ---- building: each function leaves a valid filter, unless it fails --------------------------- */

/* Gives @bloom its first layer. */
enum bloom_status bloom_create(struct bloom *bloom, double error_rate, uint64_t capacity,
                               uint32_t expansion, bool is_scaling);
/* Adds the next layer. A failure changes nothing. */
enum bloom_status bloom_grow(struct bloom *bloom);
/* For decoders. The first removes all layers. The second validates and adds one, and sets its offset. @exponent is
 * RedisBloom's, for a size that is a power of two. */
enum bloom_status bloom_begin(struct bloom *bloom, uint64_t options, uint64_t expansion,
                              uint64_t layer_count);
enum bloom_status bloom_append(struct bloom *bloom, struct bloom_layer layer, uint64_t bit_count,
                               uint64_t exponent);
/* True if @later may be the result of adding items to @bloom. */
bool bloom_precedes(const struct bloom *bloom, const struct bloom *later);

/* ---- encodings -------------------------------------------------------------------------------- */

/* Appends the stored form, up to the end of the last layer's parameters. */
void bloom_encode(const struct bloom *bloom, struct buf *out);
/* The size of that, according to its first bytes. At most BLOOM_BITS_OFFSET. */
uint64_t bloom_encoded_size(const uint8_t head[BLOOM_HEAD_SIZE]);
/* @item_count and @string_size are those of the metadata. False if the filter is corrupt. */
bool bloom_decode(struct bloom *bloom, struct slice bytes, uint64_t item_count,
                  uint64_t string_size);

void bloom_encode_header(const struct bloom *bloom, struct buf *out);
enum bloom_status bloom_decode_header(struct bloom *bloom, struct slice bytes);

#endif
