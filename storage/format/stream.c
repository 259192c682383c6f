#include "storage/format/stream.h"

#include "storage/base/decimal.h"
#include "storage/base/limits.h"

#define ID_INPUT_SIZE_MAX 127u /* as in Redis */

STATIC_CHECK(sizeof(struct stream_notes) == 24 && sizeof(struct stream_group) == 32 &&
                 sizeof(struct stream_consumer) == 24 && sizeof(struct stream_pending) == 24,
             "these structs are stored in their in-memory layout");

bool stream_id_next(struct stream_id *id)
{
    return ++id->sequence != 0 || ++id->ms != 0;
}

bool stream_id_previous(struct stream_id *id)
{
    return id->sequence-- != 0 || id->ms-- != 0;
}

struct slice stream_id_text(struct stream_id id, char text[STREAM_ID_TEXT_SIZE])
{
    char *end = text + STREAM_ID_TEXT_SIZE;
    char *at = decimal_digits_before(end, id.sequence);
    *--at = '-';
    at = decimal_digits_before(at, id.ms);
    return slice_of(at, (uint64_t)(end - at));
}

/* Redis uses strtoull(), which accepts leading white space, a plus sign and leading zeros. */
static bool parse_number(const uint8_t *at, const uint8_t *end, uint64_t *number)
{
    while (at < end && (*at == ' ' || (*at >= '\t' && *at <= '\r'))) at++;
    if (at < end && *at == '+') at++;
    if (at == end) return false;
    for (*number = 0; at < end; at++) {
        if (*at < '0' || *at > '9' || __builtin_mul_overflow(*number, 10u, number) ||
            __builtin_add_overflow(*number, (uint64_t)(*at - '0'), number))
            return false;
    }
    return true;
}

bool stream_id_parse(struct slice text, uint64_t sequence, struct stream_id *id)
{
    if (text.size == 0 || text.size > ID_INPUT_SIZE_MAX) return false;
    const uint8_t *end = text.data + text.size;
    const uint8_t *dash = memchr(text.data, '-', text.size);
    id->sequence = sequence;
    if (dash == NULL) return parse_number(text.data, end, &id->ms);
    return parse_number(text.data, dash, &id->ms) && parse_number(dash + 1, end, &id->sequence);
}

int64_t stream_unix_time(struct moment now, int64_t log_ms)
{
    int64_t unix_ms = 0;
    if (log_ms == STREAM_NEVER) return -1;
    if (__builtin_add_overflow(log_ms, (int64_t)(now.wall_ms - now.log_ms), &unix_ms))
        return log_ms < 0 ? 0 : INT64_MAX;
    return unix_ms < 0 ? 0 : unix_ms;
}

int64_t stream_log_time(struct moment now, int64_t unix_ms)
{
    int64_t log_ms = 0;
    if (unix_ms < 0) return STREAM_NEVER;
    return __builtin_sub_overflow(unix_ms, (int64_t)(now.wall_ms - now.log_ms), &log_ms) ? INT64_MAX
                                                                                         : log_ms;
}

void stream_put_count(struct buf *out, uint64_t count)
{
    uint8_t *at = buf_reserve(out, STREAM_NUMBER_SIZE_MAX);
    for (; count >= 0x80; count >>= 7) *at++ = (uint8_t)(count | 0x80);
    *at++ = (uint8_t)count;
    out->size = (uint64_t)(at - out->data);
}

void stream_put_string(struct buf *out, struct slice string)
{
    stream_put_count(out, string.size);
    buf_append(out, string.data, string.size);
}

/* A valid count or size never exceeds the number of remaining bytes. */
bool stream_read_count(struct slice *value, uint64_t *count)
{
    *count = 0;
    for (uint32_t at = 0; at < value->size && at < STREAM_NUMBER_SIZE_MAX; at++) {
        const uint8_t byte = value->data[at];
        *count |= (uint64_t)(byte & 0x7F) << 7 * at;
        if (byte >= 0x80) continue;
        *value = slice_of(value->data + at + 1, value->size - at - 1);
        return *count <= value->size;
    }
    return false;
}

bool stream_read_string(struct slice *value, struct slice *string)
{
    uint64_t size = 0;
    if (!stream_read_count(value, &size)) return false;
    *string = slice_of(value->data, size);
    *value = slice_of(value->data + size, value->size - size);
    return true;
}
