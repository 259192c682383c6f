#include "node/types/rdb_function.h"

#include "node/types/rdb_inner.h"

#define CODE_FUNCTION 245u
#define CODE_FUNCTION_PRE_GA 246u /* Used by Redis 7.0 release candidates. */
#define VERSION 10u               /* Redis 7.0 */
#define FOOTER_SIZE 10u

static const struct rdb_scratch no_room;

void rdb_function_write(struct buf *out, struct slice code)
{
    buf_u8(out, CODE_FUNCTION);
    buf_u8(out, RDB_LENGTH_32);
    buf_u32(out, __builtin_bswap32((uint32_t)code.size));
    buf_append(out, code.data, code.size);
}

void rdb_function_seal(struct buf *out)
{
    rdb_payload_seal(out, VERSION, &no_room);
}

void rdb_function_begin(struct rdb_functions *functions, struct slice payload)
{
    *functions = (struct rdb_functions){.error = "ERR DUMP payload version or checksum are wrong"};
    if (payload.size < FOOTER_SIZE) return;
    const uint8_t *footer = payload.data + payload.size - FOOTER_SIZE;
    if (!rdb_version_is_known(get_u16(footer)) ||
        rdb_checksum(slice_of(payload.data, payload.size - 8), &no_room) != get_u64(footer + 2))
        return;
    functions->in = rdb_input_of(NULL, slice_of(payload.data, payload.size - FOOTER_SIZE));
    functions->error = NULL;
}

bool rdb_function_next(struct rdb_functions *functions, const struct rdb_scratch *room,
                       struct slice *code)
{
    if (functions->error != NULL || functions->in.at == functions->in.end) return false;
    const uint8_t kind = rdb_input_u8(&functions->in);
    if (kind != CODE_FUNCTION) {
        functions->error = kind == CODE_FUNCTION_PRE_GA ? "ERR Pre-GA function format not supported"
                                                        : "ERR given type is not a function";
        return false;
    }
    struct rdb_string string = rdb_string_read(&functions->in);
    const enum rdb_status status = functions->in.bad ? RDB_BAD
                                                     : rdb_string_decode(&string, room, room->value,
                                                                         functions->digits);
    if (status != RDB_OK) {
        functions->error = status == RDB_TOO_LONG ? "TOOBIG a library must not exceed 1 MiB"
                                                  : "ERR Failed loading library payload";
    }
    *code = string.bytes;
    return status == RDB_OK;
}

struct slice rdb_function_name(struct slice code)
{
    const uint64_t size = strlen("name=");
    for (uint64_t at = 0; at + size <= code.size && code.data[at] != '\n'; at++) {
        if (!slice_equal_fold(slice_of(code.data + at, size), "name=")) continue;
        uint64_t begin = at + size;
        if (begin < code.size && (code.data[begin] == '"' || code.data[begin] == '\'')) begin++;
        uint64_t end = begin;
        while (end < code.size && code.data[end] > '\'') end++; /* up to a space or a quote */
        return slice_of(code.data + begin, end - begin);
    }
    return slice_text("");
}
