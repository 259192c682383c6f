#include "node/types/rdb_bloom.h"

#include "node/types/rdb_inner.h"
#include "node/types/type.h"

/* ---- reading ---------------------------------------------------------------------------------- */

/* Reads the parts before the bit array. */
static struct bloom_layer read_layer(struct rdb_input *in, uint64_t *bit_count, uint64_t *exponent)
{
    struct bloom_layer layer = {.capacity = rdb_part_number(in)};
    layer.error_rate = rdb_part_double(in);
    layer.probe_count = rdb_part_number(in);
    layer.bits_per_item = rdb_part_double(in);
    *bit_count = rdb_part_number(in);
    *exponent = rdb_part_number(in);
    rdb_expect_part(in, RDB_MODULE_STRING);
    return layer;
}

static enum bloom_status append_layer(struct bloom *bloom, struct rdb_input *in)
{
    char digits[RDB_DIGITS_SIZE];
    uint64_t bit_count = 0;
    uint64_t exponent = 0;
    struct bloom_layer layer = read_layer(in, &bit_count, &exponent);
    struct rdb_string bits = rdb_string_read(in);
    layer.item_count = rdb_part_number(in);
    if (in->bad) return BLOOM_INVALID;

    /* Redis saves a bit array that looks like a number as one. */
    if (rdb_string_is_number(&bits)) (void)rdb_string_decode(&bits, NULL, NULL, digits);
    layer.size = bits.first == RDB_STRING_LZF ? bits.size : bits.bytes.size;
    return bloom_append(bloom, layer, bit_count, exponent);
}

struct rdb_bloom rdb_bloom_open(struct rdb_reader *reader, struct buf *layers)
{
    struct rdb_bloom filter = {.reader = reader, .bloom.layers = layers};
    CHECK(reader->type == KEY_BLOOM);
    layers->size = 0;
    reader->left = 0;
    reader->count = 1;
    (void)rdb_length(&reader->in); /* The module id has selected the type. */
    const uint64_t item_count = rdb_part_number(&reader->in);
    const uint64_t layer_count = rdb_part_number(&reader->in);
    const uint64_t options = rdb_part_number(&reader->in);
    const uint64_t expansion = rdb_part_number(&reader->in);
    if (!rdb_is_ok(reader)) return filter;

    struct rdb_input in = reader->in;
    enum bloom_status status = bloom_begin(&filter.bloom, options, expansion, layer_count);
    for (uint64_t at = 0; at < layer_count && status == BLOOM_OK; at++)
        status = append_layer(&filter.bloom, &in);
    rdb_work(reader->room, layers->size);
    rdb_expect_part(&in, RDB_MODULE_EOF);
    if (status == BLOOM_OK && (in.bad || item_count != filter.bloom.item_count))
        status = BLOOM_INVALID;

    static const enum rdb_status statuses[] = {[BLOOM_OK] = RDB_OK,
                                               [BLOOM_INVALID] = RDB_BAD,
                                               [BLOOM_TOO_BIG] = RDB_TOO_LONG,
                                               [BLOOM_LEGACY] = RDB_UNSUPPORTED};
    reader->status = statuses[status];
    return filter;
}

bool rdb_bloom_read(struct rdb_bloom *filter, struct rdb_extent *extent)
{
    struct rdb_reader *reader = filter->reader;
    while (filter->layer == NULL || !rdb_sparse_read(&filter->bits, extent)) {
        uint64_t ignored = 0;
        if (reader->status != RDB_OK || filter->layer == bloom_last_layer(&filter->bloom))
            return false;
        if (filter->layer != NULL) (void)rdb_part_number(&reader->in); /* Its items. */
        filter->layer = filter->layer != NULL ? filter->layer + 1 : bloom_layer(&filter->bloom, 0);
        (void)read_layer(&reader->in, &ignored, &ignored); /* rdb_bloom_open() has the result. */
        filter->bits = rdb_sparse_open(reader);
        if (reader->status == RDB_OK && filter->bits.size != filter->layer->size)
            reader->status = RDB_BAD; /* A file has changed since then. */
    }
    return true;
}

/* ---- writing ---------------------------------------------------------------------------------- */

static void put_number(struct buf *out, uint64_t number)
{
    rdb_put_length(out, RDB_MODULE_UNSIGNED);
    rdb_put_length(out, number);
}

static void put_double(struct buf *out, double number)
{
    rdb_put_length(out, RDB_MODULE_DOUBLE);
    buf_append(out, &number, sizeof number);
}

void rdb_bloom_write_begin(const struct rdb_writer *writer, const struct bloom *bloom)
{
    CHECK(writer->type == KEY_BLOOM);
    rdb_put_code(writer, type_table[KEY_BLOOM].rdb_code);
    rdb_put_length(writer->out, RDB_BLOOM_ID);
    put_number(writer->out, bloom->item_count);
    put_number(writer->out, bloom_layer_count(bloom));
    put_number(writer->out, bloom->options);
    put_number(writer->out, bloom->expansion);
}

struct rdb_sparse_writer rdb_bloom_begin_layer(const struct rdb_writer *writer,
                                               const struct bloom_layer *layer)
{
    put_number(writer->out, layer->capacity);
    put_double(writer->out, layer->error_rate);
    put_number(writer->out, layer->probe_count);
    put_double(writer->out, layer->bits_per_item);
    put_number(writer->out, 8 * layer->size);
    put_number(writer->out, 0);
    rdb_put_length(writer->out, RDB_MODULE_STRING);
    return (struct rdb_sparse_writer){.to = writer, .size = layer->size};
}

void rdb_bloom_end_layer(const struct rdb_writer *writer, const struct bloom *bloom,
                         const struct bloom_layer *layer)
{
    put_number(writer->out, layer->item_count);
    if (layer == bloom_last_layer(bloom)) rdb_put_length(writer->out, RDB_MODULE_EOF);
}
