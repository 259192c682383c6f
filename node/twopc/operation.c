#include "node/twopc/operation.h"

#include "node/util/reply_scan.h"

static uint64_t begin_frame(struct buf *out)
{
    buf_u32(out, 0);
    return out->size;
}

static void end_frame(struct buf *out, uint64_t begin)
{
    put_u32(out->data + begin - sizeof(uint32_t), (uint32_t)(out->size - begin));
}

void operation_encode(const struct operation *operation, struct buf *out)
{
    const uint64_t begin = begin_frame(out);
    buf_u8(out, (uint8_t)operation->kind);
    buf_u8(out, operation->flags);
    buf_u8(out, operation->database);
    buf_u64(out, operation->number);
    buf_sized(out, operation->data);
    for (uint32_t i = 0; i < operation->count; i++) buf_sized(out, operation->args[i]);
    end_frame(out, begin);
}

bool operation_decode(struct slice frame, struct buf *args, struct operation *operation)
{
    struct reader reader = reader_of(frame);
    *operation = (struct operation){.kind = (enum operation_kind)reader_u8(&reader)};
    operation->flags = reader_u8(&reader);
    operation->database = reader_u8(&reader);
    operation->number = reader_u64(&reader);
    operation->data = reader_sized(&reader);
    for (args->size = 0; reader.at != reader.end && !reader.bad; operation->count++) {
        const struct slice arg = reader_sized(&reader);
        buf_append(args, &arg, sizeof arg);
    }
    operation->args = (const struct slice *)(void *)args->data;
    return !reader.bad && operation->kind <= OPERATION_VALIDATE &&
           operation->database < SPACE_DATABASES;
}

void operation_encode_result(const struct operation_result *result, struct buf *out)
{
    const uint64_t begin = begin_frame(out);
    buf_u8(out, result->flags);
    buf_u8(out, result->failure);
    buf_u32(out, result->hits);
    buf_u32(out, result->misses);
    buf_sized(out, result->missing);
    buf_append(out, result->reply.data, result->reply.size);
    end_frame(out, begin);
}

bool operation_decode_result(struct slice frame, struct operation_result *result)
{
    struct reader reader = reader_of(frame);
    struct reply_scan scan = {0};
    uint64_t size = 0;
    result->flags = reader_u8(&reader);
    result->failure = reader_u8(&reader);
    result->hits = reader_u32(&reader);
    result->misses = reader_u32(&reader);
    result->missing = reader_sized(&reader);
    result->reply = slice_of(reader.at, (uint64_t)(reader.end - reader.at));
    return !reader.bad && result->failure <= EVAL_BROKEN && result->reply.size >= strlen("_\r\n") &&
           reply_scan(&scan, result->reply, &size) == RESP_OK && size == result->reply.size;
}
