#include "node/runtime/reply_scan.h"

#define LENGTH_MAX (UINT64_C(1) << 48)

enum state { AT_VALUE, IN_HEADER, IN_LINE, IN_STRING, AT_END, BROKEN };

static enum state state_after(uint8_t kind)
{
    switch (kind) {
    case RESP_SIMPLE:
    case RESP_ERROR:
    case RESP_INT:
    case RESP_NULL:
    case RESP_BOOL:
    case RESP_DOUBLE:
    case RESP_BIG: return IN_LINE;
    case RESP_BULK:
    case RESP_BULK_ERROR:
    case RESP_VERBATIM:
    case RESP_ARRAY:
    case RESP_MAP:
    case RESP_SET:
    case RESP_PUSH:
    case RESP_ATTRIBUTE: return IN_HEADER;
    default: return BROKEN;
    }
}

static enum state end_header(struct reply_scan *scan)
{
    if (scan->is_negative && scan->length > 0) return AT_END; /* A null of RESP2. */
    switch (scan->kind) {
    case RESP_BULK:
    case RESP_BULK_ERROR:
    case RESP_VERBATIM: scan->length += 2; return IN_STRING;
    case RESP_MAP: scan->value_count += 2 * scan->length; break;
    case RESP_ATTRIBUTE: scan->value_count += 2 * scan->length + 1; break;
    default: scan->value_count += scan->length; break;
    }
    return scan->value_count > LENGTH_MAX ? BROKEN : AT_END;
}

static enum state scan_header(struct reply_scan *scan, struct reader *input)
{
    while (input->at < input->end) {
        const uint8_t byte = *input->at++;
        if (byte >= '0' && byte <= '9' && scan->length <= LENGTH_MAX) {
            scan->length = scan->length * 10 + (uint64_t)(byte - '0');
        } else if (byte == '\n') {
            return end_header(scan);
        } else if (byte == '-') {
            scan->is_negative = true;
        } else if (byte != '\r' && byte != '+') {
            return BROKEN;
        }
    }
    return IN_HEADER;
}

static enum state scan_line(struct reader *input)
{
    while (input->at < input->end) {
        if (*input->at++ == '\n') return AT_END;
    }
    return IN_LINE;
}

static enum state scan_string(struct reply_scan *scan, struct reader *input)
{
    const uint64_t left = (uint64_t)(input->end - input->at);
    const uint64_t size = left < scan->length ? left : scan->length;
    input->at += size;
    scan->length -= size;
    return scan->length == 0 ? AT_END : IN_STRING;
}

enum resp_status reply_scan(struct reply_scan *scan, struct slice bytes, uint64_t *size)
{
    struct reader input = reader_of(bytes);
    enum state state = scan->state;
    while (input.at < input.end && state != BROKEN) {
        if (state == AT_VALUE) {
            scan->kind = *input.at++;
            scan->length = 0;
            scan->is_negative = false;
            state = state_after(scan->kind);
        }
        if (state == IN_HEADER) state = scan_header(scan, &input);
        if (state == IN_LINE) state = scan_line(&input);
        if (state == IN_STRING) state = scan_string(scan, &input);
        if (state != AT_END) continue;
        if (scan->value_count == 0) {
            scan->state = AT_VALUE;
            *size = (uint64_t)(input.at - bytes.data);
            return RESP_OK;
        }
        scan->value_count--;
        state = AT_VALUE;
    }
    scan->state = (uint8_t)state;
    *size = bytes.size;
    return state == BROKEN ? RESP_BAD : RESP_MORE;
}

static void read_line_end(struct reader *reader)
{
    if (!slice_equal(reader_bytes(reader, 2), slice_text("\r\n"))) reader->bad = true;
}

uint64_t reply_read_number(struct reader *reader, enum resp_kind kind)
{
    int64_t number = 0;
    if (reader_u8(reader) != kind) reader->bad = true;
    const uint8_t *digits = reader->at;
    while (reader->at < reader->end && *reader->at != '\r') reader->at++;
    if (!slice_int64(slice_of(digits, (uint64_t)(reader->at - digits)), &number) || number < 0)
        reader->bad = true;
    read_line_end(reader);
    return reader->bad ? 0 : (uint64_t)number;
}

struct slice reply_read_string(struct reader *reader, enum resp_kind kind)
{
    const struct slice bytes = reader_bytes(reader, reply_read_number(reader, kind));
    read_line_end(reader);
    return bytes;
}

uint64_t reply_count_strings(struct slice bytes)
{
    struct reader reader = reader_of(bytes);
    uint64_t count = 0;
    for (; reader.at != reader.end && !reader.bad; count++)
        (void)reply_read_string(&reader, RESP_BULK); /* Only validated. */
    return reader.bad ? 0 : count;
}
