#include "node/monitoring/json.h"

#include <inttypes.h>

#include "client/resp/resp.h"
#include "storage/base/check.h"

static int protocol_of(const struct json *json)
{
    return json->form == JSON_AS_RESP3 ? 3 : 2;
}

/* Returns the length of the multi-byte UTF-8 sequence at @at (Unicode table 3-7), or 0 if it is invalid. */
static uint32_t character_size(const uint8_t *at)
{
    if (at[0] < 0xc2 || at[0] > 0xf4) return 0;
    const uint32_t size = at[0] < 0xe0 ? 2 : at[0] < 0xf0 ? 3 : 4;
    const uint8_t least = at[0] == 0xe0 ? 0xa0 : at[0] == 0xf0 ? 0x90 : 0x80;
    const uint8_t most = at[0] == 0xed ? 0x9f : at[0] == 0xf4 ? 0x8f : 0xbf;
    if (at[1] < least || at[1] > most) return 0;
    for (uint32_t i = 2; i < size; i++) {
        if ((at[i] & 0xc0) != 0x80) return 0;
    }
    return size;
}

static void put_string(struct buf *out, const char *text)
{
    buf_u8(out, '"');
    for (const uint8_t *at = (const uint8_t *)text; *at != 0;) {
        const uint32_t size = *at < 0x80 ? 1 : character_size(at);
        if (size == 0) {
            buf_text(out, "\\ufffd");
        } else if (*at == '"' || *at == '\\') {
            buf_printf(out, "\\%c", *at);
        } else if (*at < ' ' || *at == 0x7f || *at == '<') {
            buf_printf(out, "\\u%04x", *at);
        } else if (*at == 0xc2 && at[1] < 0xa0) {
            /* Terminals interpret these as control characters too. */
            buf_printf(out, "\\u%04x", at[1]);
        } else {
            buf_append(out, at, size);
        }
        at += size > 0 ? size : 1;
    }
    buf_u8(out, '"');
}

/* Writes the prefix of a value. */
static void announce(struct json *json, const char *name)
{
    if (json->depth == 0) return;
    struct json_level *level = &json->levels[json->depth - 1];
    CHECK(level->is_map == (name != NULL));
    if (level->count++ > 0 && json->form == JSON_AS_TEXT) buf_u8(json->out, ',');
    if (name == NULL) return;
    if (json->form == JSON_AS_TEXT) {
        put_string(json->out, name);
        buf_u8(json->out, ':');
    } else {
        resp_put_text(json->out, name);
    }
}

static void begin(struct json *json, const char *name, bool is_map)
{
    CHECK(json->depth < JSON_DEPTH_MAX);
    announce(json, name);
    json->levels[json->depth++] = (struct json_level){.is_map = is_map, .start = json->out->size};
    if (json->form == JSON_AS_TEXT) buf_u8(json->out, is_map ? '{' : '[');
}

void json_map(struct json *json, const char *name)
{
    begin(json, name, true);
}

void json_list(struct json *json, const char *name)
{
    begin(json, name, false);
}

void json_end(struct json *json)
{
    CHECK(json->depth > 0);
    const struct json_level *level = &json->levels[--json->depth];
    struct buf *out = json->out;
    if (json->form == JSON_AS_TEXT) {
        buf_u8(out, level->is_map ? '}' : ']');
        if (json->depth == 0) buf_u8(out, '\n');
        return;
    }
    /* The count is known only now, so append it and move it in front of the elements. */
    uint8_t head[32];
    const uint64_t end = out->size;
    if (level->is_map) {
        resp_put_map(out, level->count, protocol_of(json));
    } else {
        resp_put_array(out, level->count);
    }
    const uint64_t size = out->size - end;
    CHECK(size <= sizeof head);
    memcpy(head, out->data + end, size);
    memmove(out->data + level->start + size, out->data + level->start, end - level->start);
    memcpy(out->data + level->start, head, size);
}

void json_text(struct json *json, const char *name, const char *text)
{
    announce(json, name);
    if (json->form == JSON_AS_TEXT) {
        if (text != NULL) put_string(json->out, text);
        if (text == NULL) buf_text(json->out, "null");
    } else {
        if (text != NULL) resp_put_text(json->out, text);
        if (text == NULL) resp_put_null(json->out, protocol_of(json));
    }
}

void json_number(struct json *json, const char *name, uint64_t number)
{
    if (number > INT64_MAX) {
        json_text(json, name, NULL);
        return;
    }
    announce(json, name);
    if (json->form == JSON_AS_TEXT) {
        buf_printf(json->out, "%" PRIu64, number);
    } else {
        resp_put_int(json->out, (int64_t)number);
    }
}

void json_bool(struct json *json, const char *name, bool value)
{
    static const char *const words[][2] = {[JSON_AS_TEXT] = {"false", "true"},
                                           [JSON_AS_RESP2] = {":0\r\n", ":1\r\n"},
                                           [JSON_AS_RESP3] = {"#f\r\n", "#t\r\n"}};
    announce(json, name);
    buf_text(json->out, words[json->form][value]);
}
