/* cmd_dump_bloom.c - a Bloom filter as bytes: in DUMP and RESTORE, and in pieces with BF.SCANDUMP and BF.LOADCHUNK.
 *
 * The first piece is the header (node/types/bloom.h), with the cursor 1. Each other is a part of one layer's bit array.
 * Its cursor is 1 plus the offset of its end among all arrays. */
#include "node/commands/data/cmd_dump.h"
#include "node/types/bloom_key.h"
#include "node/types/rdb_bloom.h"

#define PIECE_SIZE_MAX (16u * MIB) /* As in RedisBloom. */
#define HEADER_CURSOR 1
#define BAD_DATA "ERR received bad data"

/* ---- DUMP and RESTORE ------------------------------------------------------------------------- */

void cmd_dump_bloom(struct eval *eval, const struct rdb_writer *writer)
{
    struct bloom_key *filter = bloom_key_open(eval, eval->args[1]);
    CHECK(filter != NULL);
    rdb_bloom_write_begin(writer, &filter->bloom);
    for (uint32_t at = 0; at < bloom_layer_count(&filter->bloom); at++) {
        const struct bloom_layer *layer = bloom_layer(&filter->bloom, at);
        const uint64_t begin = writer->out->size;
        struct rdb_sparse_writer bits = rdb_bloom_begin_layer(writer, layer);
        while (rdb_sparse_next_pass(&bits)) {
            for (struct rdb_extent extent = {0}; bloom_key_next(filter, layer, &extent);
                 extent.offset += extent.bytes.size) {
                cmd_dump_check_size(
                    eval, begin + (bits.encoded_size < bits.size ? bits.encoded_size : bits.size));
                rdb_sparse_write(&bits, extent);
            }
        }
        rdb_bloom_end_layer(writer, &filter->bloom, layer);
    }
    rdb_write_end(writer);
}

void cmd_dump_restore_bloom(struct eval *eval, struct rdb_reader *reader, uint64_t expiry_ms,
                            bool is_expired)
{
    struct rdb_bloom in = rdb_bloom_open(reader, task_buf(eval));
    if (reader->status == RDB_TOO_LONG) bloom_key_require(eval, BLOOM_TOO_BIG, NULL);
    cmd_dump_check_end(eval, reader);
    struct bloom_key *filter = is_expired
                                   ? NULL
                                   : bloom_key_create(eval, eval->args[1], &in.bloom, expiry_ms);
    for (struct rdb_extent extent; rdb_bloom_read(&in, &extent);) {
        extent = rdb_sparse_trim(extent);
        if (!is_expired) bloom_key_write(filter, in.layer->offset + extent.offset, extent.bytes);
    }
    cmd_dump_check_end(eval, reader);
    if (is_expired) return;
    bloom_key_commit(filter, EVENT_RESTORE);
}

/* ---- pieces ----------------------------------------------------------------------------------- */

/* Pieces are whole blocks, so that kvctl can compare them with those of a DUMP. */
static uint64_t piece_size_max(const struct eval *eval)
{
    const uint64_t size = eval_value_max(eval) < PIECE_SIZE_MAX ? eval_value_max(eval)
                                                                : PIECE_SIZE_MAX;
    return size > RDB_SPARSE_BLOCK_SIZE ? size - size % RDB_SPARSE_BLOCK_SIZE
                                        : RDB_SPARSE_BLOCK_SIZE;
}

void cmd_bf_scandump(struct eval *eval)
{
    struct bloom_key *filter = bloom_key_open(eval, eval->args[1]);
    int64_t cursor = 0;
    if (filter == NULL) task_fail(eval, "ERR not found");
    if (!slice_int64(eval->args[2], &cursor)) task_fail(eval, "Second argument must be numeric");
    resp_put_array(eval->out, 2);
    if (cursor == 0) {
        struct buf *header = task_buf(eval);
        bloom_encode_header(&filter->bloom, header);
        resp_put_int(eval->out, HEADER_CURSOR);
        resp_put_bulk(eval->out, buf_slice(header));
        return;
    }

    const uint64_t offset = (uint64_t)cursor - HEADER_CURSOR;
    const struct bloom_layer *layer = bloom_layer_at(&filter->bloom, offset);
    if (layer == NULL) {
        resp_put_int(eval->out, 0);
        resp_put_text(eval->out, "");
        return;
    }
    const uint64_t left = layer->offset + layer->size - offset;
    const uint64_t size = left < piece_size_max(eval) ? left : piece_size_max(eval);
    resp_put_int(eval->out, cursor + (int64_t)size);
    bloom_key_reply(filter, offset, size);
}

/* @filter is NULL, or is to get the header's counts and further layers. */
static struct bloom_key *load_header(struct eval *eval, struct bloom_key *filter)
{
    struct bloom bloom = {.layers = task_buf(eval)};
    bloom_key_require(eval, bloom_decode_header(&bloom, eval->args[3]), BAD_DATA);
    if (filter == NULL) return bloom_key_create(eval, eval->args[1], &bloom, 0);
    if (!bloom_precedes(&filter->bloom, &bloom))
        task_fail(eval, "ERR the header is not that of a later state of this filter");
    bloom_key_advance(filter, &bloom);
    return filter;
}

static void load_bits(struct eval *eval, struct bloom_key *filter, int64_t cursor)
{
    const struct slice bytes = eval->args[3];
    if (cursor <= 0 || (uint64_t)cursor < bytes.size) task_fail(eval, BAD_DATA);
    const uint64_t offset = (uint64_t)cursor - HEADER_CURSOR - bytes.size;
    const struct bloom_layer *layer = bloom_layer_at(&filter->bloom, offset);
    if (layer == NULL) task_fail(eval, "ERR invalid offset - no link found");
    if (bytes.size > layer->offset + layer->size - offset)
        task_fail(eval, "ERR invalid chunk - Too big for current filter");
    bloom_key_write(filter, offset, bytes);
}

void cmd_bf_loadchunk(struct eval *eval)
{
    int64_t cursor = 0;
    const bool updates = eval->count == 5 && slice_equal_fold(eval->args[4], "update");
    if (eval->count != 4 && !updates)
        task_fail(eval, "ERR wrong number of arguments for 'bf.loadchunk' command");
    if (!slice_int64(eval->args[2], &cursor))
        task_fail(eval, "ERR Second argument must be numeric");
    if (updates && cursor != HEADER_CURSOR) task_fail(eval, "ERR UPDATE requires the cursor 1");

    struct bloom_key *filter = bloom_key_open(eval, eval->args[1]);
    if (filter == NULL && (updates || cursor != HEADER_CURSOR)) task_fail(eval, "ERR not found");
    if (filter == NULL || updates) {
        filter = load_header(eval, filter);
    } else {
        load_bits(eval, filter, cursor);
    }
    bloom_key_commit(filter, EVENT_SILENT);
    eval_ok(eval);
}
