#include "storage/base/json.h"

#include <inttypes.h>
#include <stdio.h>

#include "storage/base/check.h"
#include "storage/base/utf8.h"

uint32_t json_escape(enum json_style style, struct slice *text, char out[JSON_ESCAPE_SIZE])
{
    const uint8_t *at = text->data;
    uint32_t point = 0;
    uint32_t size = utf8_decode(at, text->size, &point);
    const bool is_c1 = size == 2 && utf8_is_control(point);
    const bool is_invalid = size == 0 || (is_c1 && style == JSON_STYLE_LOG);
    if (is_invalid) size = 1;
    *text = slice_of(at + size, text->size - size);

    if (is_invalid && style != JSON_STYLE_CLI) {
        return (uint32_t)(style == JSON_STYLE_WEB
                              ? snprintf(out, JSON_ESCAPE_SIZE, "\\ufffd")
                              : snprintf(out, JSON_ESCAPE_SIZE, "\\\\x%02x", *at));
    }
    const bool is_short = style == JSON_STYLE_CLI && (*at == '\n' || *at == '\r' || *at == '\t');
    if (is_short || *at == '"' || *at == '\\') {
        out[0] = '\\';
        out[1] = (char)(*at == '\n' ? 'n' : *at == '\r' ? 'r' : *at == '\t' ? 't' : *at);
        return 2;
    }
    const bool is_escaped = *at < ' ' || *at == 0x7f || (style == JSON_STYLE_ASCII && size > 1) ||
                            (style == JSON_STYLE_WEB && (is_c1 || *at == '<'));
    if (!is_escaped) {
        memcpy(out, at, size);
        return size;
    }
    if (point <= 0xffff) return (uint32_t)snprintf(out, JSON_ESCAPE_SIZE, "\\u%04x", point);
    return (uint32_t)snprintf(out, JSON_ESCAPE_SIZE, "\\u%04x\\u%04x",
                              (uint16_t)(0xd7c0 + (point >> 10)), 0xdc00 + (point & 0x3ff));
}

static void put_string(const struct json *json, struct slice text)
{
    struct buf *out = json->out;
    if (json->form != JSON_AS_TEXT) {
        buf_printf(out, "$%" PRIu64 "\r\n", text.size);
        buf_append(out, text.data, text.size);
        buf_text(out, "\r\n");
        return;
    }
    const bool is_cut = json->string_size_max != 0 && text.size > json->string_size_max;
    const uint64_t excess = is_cut ? text.size - json->string_size_max : 0;
    buf_u8(out, '"');
    while (text.size > excess) {
        char *room = (char *)buf_reserve(out, JSON_ESCAPE_SIZE);
        out->size += json_escape(json->style, &text, room);
    }
    buf_text(out, is_cut ? "...\"" : "\"");
}

/* Writes the prefix of a value. */
static void announce(struct json *json, const char *name)
{
    if (json->depth == 0) return;
    struct json_level *level = &json->levels[json->depth - 1];
    CHECK(level->is_map == (name != NULL));
    if (level->count++ > 0 && json->form == JSON_AS_TEXT) buf_u8(json->out, ',');
    if (name == NULL) return;
    put_string(json, slice_text(name));
    if (json->form == JSON_AS_TEXT) buf_u8(json->out, ':');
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
    /* The count is known only now, so insert it in front of the elements. */
    char head[32];
    const bool is_flat = level->is_map && json->form == JSON_AS_RESP2;
    const uint64_t size = (uint64_t)snprintf(head, sizeof head, "%c%" PRIu64 "\r\n",
                                             level->is_map && !is_flat ? '%' : '*',
                                             level->count * (is_flat ? 2 : 1));
    const uint64_t end = out->size;
    (void)buf_extend(out, size);
    memmove(out->data + level->start + size, out->data + level->start, end - level->start);
    memcpy(out->data + level->start, head, size);
}

void json_raw(struct json *json, const char *name, const char *encoded)
{
    announce(json, name);
    buf_text(json->out, encoded);
}

void json_bytes(struct json *json, const char *name, struct slice bytes)
{
    announce(json, name);
    put_string(json, bytes);
}

void json_text(struct json *json, const char *name, const char *text)
{
    static const char *const nulls[] = {
        [JSON_AS_TEXT] = "null", [JSON_AS_RESP2] = "$-1\r\n", [JSON_AS_RESP3] = "_\r\n"};
    if (text == NULL) {
        json_raw(json, name, nulls[json->form]);
    } else {
        json_bytes(json, name, slice_text(text));
    }
}

void json_number(struct json *json, const char *name, uint64_t number)
{
    if (number > INT64_MAX) {
        json_text(json, name, NULL);
        return;
    }
    announce(json, name);
    buf_printf(json->out, json->form == JSON_AS_TEXT ? "%" PRIu64 : ":%" PRIu64 "\r\n", number);
}

void json_bool(struct json *json, const char *name, bool value)
{
    static const char *const words[][2] = {[JSON_AS_TEXT] = {"false", "true"},
                                           [JSON_AS_RESP2] = {":0\r\n", ":1\r\n"},
                                           [JSON_AS_RESP3] = {"#f\r\n", "#t\r\n"}};
    json_raw(json, name, words[json->form][value]);
}
