#include "node/transactions/twopc/protocol/operation.h"

#include "node/runtime/reply_scan.h"

#define OPERATION_HEAD_SIZE 11u
#define RESULT_HEAD_SIZE 10u

/* Appends a frame of @size bytes including its length field, and returns them for the caller to fill. */
static uint8_t *add_frame(struct buf *out, uint64_t size)
{
    /* Doubling would count a large frame twice toward the memory limit. */
    if (size > out->capacity && size > MIB) (void)buf_reserve_exact(out, size);
    return buf_extend(out, size);
}

/* Like buf_sized(). Returns the end. */
static uint8_t *put_sized(uint8_t *at, struct slice bytes)
{
    put_u32(at, (uint32_t)bytes.size);
    if (bytes.size > 0) memcpy(at + sizeof(uint32_t), bytes.data, bytes.size);
    return at + sizeof(uint32_t) + bytes.size;
}

void operation_encode(const struct operation *operation, struct buf *out)
{
    uint64_t size = OPERATION_HEAD_SIZE + sizeof(uint32_t) + operation->data.size;
    for (uint32_t i = 0; i < operation->count; i++)
        size += sizeof(uint32_t) + operation->args[i].size;
    uint8_t *at = add_frame(out, sizeof(uint32_t) + size);
    put_u32(at, (uint32_t)size);
    at += sizeof(uint32_t);
    at[0] = (uint8_t)operation->kind;
    at[1] = operation->flags;
    at[2] = operation->database;
    put_u64(at + 3, operation->number);
    at = put_sized(at + OPERATION_HEAD_SIZE, operation->data);
    for (uint32_t i = 0; i < operation->count; i++) at = put_sized(at, operation->args[i]);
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

uint64_t operation_result_header_size(const struct operation_result *result)
{
    const uint64_t time_size = (result->flags & OPERATION_MEASURED) != 0 ? sizeof(uint64_t) : 0;
    return sizeof(uint32_t) + RESULT_HEAD_SIZE + sizeof(uint32_t) + result->missing.size +
           time_size;
}

void operation_put_result_header(const struct operation_result *result, uint8_t *at)
{
    put_u32(at, (uint32_t)(operation_result_header_size(result) - sizeof(uint32_t) +
                           result->reply.size));
    at += sizeof(uint32_t);
    at[0] = result->flags;
    at[1] = result->failure;
    put_u32(at + 2, result->hits);
    put_u32(at + 6, result->misses);
    at = put_sized(at + RESULT_HEAD_SIZE, result->missing);
    if ((result->flags & OPERATION_MEASURED) != 0) put_u64(at, result->work_ns);
}

void operation_encode_result(const struct operation_result *result, struct buf *out)
{
    const uint64_t header_size = operation_result_header_size(result);
    uint8_t *at = add_frame(out, header_size + result->reply.size);
    operation_put_result_header(result, at);
    if (result->reply.size > 0) memcpy(at + header_size, result->reply.data, result->reply.size);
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
    result->work_ns = (result->flags & OPERATION_MEASURED) != 0 ? reader_u64(&reader) : 0;
    result->reply = slice_of(reader.at, (uint64_t)(reader.end - reader.at));
    return !reader.bad && result->failure <= EVAL_BROKEN && result->reply.size >= strlen("_\r\n") &&
           reply_scan(&scan, result->reply, &size) == RESP_OK && size == result->reply.size;
}
