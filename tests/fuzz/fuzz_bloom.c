/* fuzz_bloom.c - any bytes as a Bloom filter: as the header for BF.LOADCHUNK, as its stored parameters, and as the body
 * of an RDB value. What is accepted can be probed and grown, and is the same in each other encoding. */
#include "node/types/rdb_bloom.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"

#define CODE_MODULE 7u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void expect_same(const struct bloom *a, const struct bloom *b)
{
    CHECK(bloom_precedes(a, b));
    CHECK(a->item_count == b->item_count);
    CHECK(slice_equal(buf_slice(a->layers), buf_slice(b->layers)));
}

static void check_parameters(struct bloom *bloom, struct slice item)
{
    struct buf bytes = {0};
    struct buf layers = {0};
    struct bloom copy = {.layers = &layers};
    for (uint32_t round = 0; round < 2; round++) {
        const struct bloom_layer *last = bloom_last_layer(bloom);
        CHECK(bloom->size <= BLOOM_SIZE_MAX);
        CHECK(bloom_layer_at(bloom, bloom_bit(last, bloom_hash(item), round) / 8) == last);

        bytes.size = 0;
        bloom_encode_header(bloom, &bytes);
        CHECK(bloom_decode_header(&copy, buf_slice(&bytes)) == BLOOM_OK);
        expect_same(bloom, &copy);
        bytes.size = 0;
        bloom_encode(bloom, &bytes);
        CHECK(bloom_encoded_size(bytes.data) == bytes.size);
        CHECK(bloom_decode(&copy, buf_slice(&bytes), bloom->item_count,
                           BLOOM_BITS_OFFSET + bloom->size));
        expect_same(bloom, &copy);
        (void)bloom_grow(bloom); /* It is valid either way. */
    }
    buf_close(&bytes);
    buf_close(&layers);
}

/* Returns a hash of the bits, or 0 if @body is not a valid filter. */
static uint64_t read_value(struct slice body, const struct rdb_scratch *room, struct bloom *bloom)
{
    struct rdb_reader reader;
    uint64_t hash = 1;
    rdb_read_begin(&reader, &(struct rdb_value){.code = CODE_MODULE, .body = body}, room);
    if (reader.type != KEY_BLOOM) return 0;
    struct rdb_bloom filter = rdb_bloom_open(&reader, bloom->layers);
    for (struct rdb_extent extent; rdb_bloom_read(&filter, &extent);) {
        CHECK(extent.offset + extent.bytes.size <= filter.layer->size);
        hash = hash64_seeded(extent.bytes.data, extent.bytes.size,
                             hash + filter.layer->offset + extent.offset);
    }
    *bloom = filter.bloom;
    return reader.status == RDB_OK ? hash | 1 : 0;
}

static void write_layer(struct slice body, const struct rdb_writer *writer, uint32_t at,
                        const struct bloom *bloom)
{
    struct buf layers = {0};
    struct rdb_sparse_writer bits = rdb_bloom_begin_layer(writer, bloom_layer(bloom, at));
    while (rdb_sparse_next_pass(&bits)) {
        struct rdb_reader reader;
        rdb_read_begin(&reader, &(struct rdb_value){.code = CODE_MODULE, .body = body},
                       writer->room);
        struct rdb_bloom filter = rdb_bloom_open(&reader, &layers);
        for (struct rdb_extent extent; rdb_bloom_read(&filter, &extent);) {
            if (filter.layer == bloom_layer(&filter.bloom, at)) rdb_sparse_write(&bits, extent);
        }
    }
    rdb_bloom_end_layer(writer, bloom, bloom_layer(bloom, at));
    buf_close(&layers);
}

static void check_value(struct slice body)
{
    struct buf bufs[5] = {{0}};
    const struct rdb_scratch room = {.name = &bufs[0], .value = &bufs[1], .size_max = MIB};
    const struct rdb_writer writer = {.out = &bufs[2], .room = &room, .type = KEY_BLOOM};
    struct bloom bloom = {.layers = &bufs[3]};
    struct bloom copy = {.layers = &bufs[4]};
    const uint64_t hash = read_value(body, &room, &bloom);
    if (hash != 0) {
        rdb_bloom_write_begin(&writer, &bloom);
        for (uint32_t at = 0; at < bloom_layer_count(&bloom); at++)
            write_layer(body, &writer, at, &bloom);
        CHECK(read_value(slice_of(writer.out->data + 1, writer.out->size - 1), &room, &copy) ==
              hash);
        expect_same(&bloom, &copy);
        check_parameters(&bloom, body);
    }
    for (size_t i = 0; i < sizeof bufs / sizeof bufs[0]; i++) buf_close(&bufs[i]);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct slice bytes = slice_of(data, size);
    struct buf layers = {0};
    struct bloom bloom = {.layers = &layers};
    if (bloom_decode_header(&bloom, bytes) == BLOOM_OK) check_parameters(&bloom, bytes);
    if (size >= 8 && bloom_decode(&bloom, slice_of(data + 8, size - 8), get_u32(data),
                                  BLOOM_BITS_OFFSET + (uint64_t)get_u32(data + 4)))
        check_parameters(&bloom, bytes);
    buf_close(&layers);
    check_value(bytes);
    return 0;
}
