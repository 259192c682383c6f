/* document.c - navigation in canonical text, and formatting. */
#include "node/types/json/document_inner.h"

#include "storage/base/limits.h"

#define COPY_STEP_SIZE (256u * KIB)
#define COPY_BYTES_PER_UNIT 512u
#define LIST_CAPACITY_MIN 4u

void document_list_add(const struct document_context *context, struct document_list *list,
                       struct slice item)
{
    if (list->count == list->capacity) {
        const uint64_t step = COPY_STEP_SIZE / sizeof item;
        list->capacity = list->count > 0 ? 2 * list->count : LIST_CAPACITY_MIN;
        struct slice *items = arena_alloc(context->arena, list->capacity * sizeof item);
        for (uint64_t at = 0; at < list->count; at += step) {
            const uint64_t size = (list->count - at < step ? list->count - at : step) * sizeof item;
            document_charge(context, size / COPY_BYTES_PER_UNIT);
            memcpy(items + at, list->items + at, size);
        }
        list->items = items;
    }
    list->items[list->count++] = item;
}

void document_append(const struct document_context *context, struct buf *out, struct slice bytes)
{
    for (uint64_t at = 0; at < bytes.size; at += COPY_STEP_SIZE) {
        const uint64_t size = bytes.size - at < COPY_STEP_SIZE ? bytes.size - at : COPY_STEP_SIZE;
        document_charge(context, size / COPY_BYTES_PER_UNIT);
        buf_append(out, bytes.data + at, size);
    }
}

/* ---- skipping -------------------------------------------------------------------------------- */

static bool is_opening(uint8_t byte)
{
    return byte == '[' || byte == '{';
}

static bool is_closing(uint8_t byte)
{
    return byte == ']' || byte == '}';
}

/* Returns the first quote or backslash, or @end. */
static const uint8_t *find_quote_or_backslash(const uint8_t *at, const uint8_t *end)
{
    for (; end - at >= 8; at += 8) {
        const uint64_t word = get_u64(at);
        const uint64_t found = (((word ^ DOCUMENT_EACH_BYTE('"')) - DOCUMENT_EACH_BYTE(1)) |
                                ((word ^ DOCUMENT_EACH_BYTE('\\')) - DOCUMENT_EACH_BYTE(1))) &
                               ~word & DOCUMENT_EACH_BYTE(0x80);
        if (found != 0) return at + __builtin_ctzll(found) / 8;
    }
    while (at < end && *at != '"' && *at != '\\') at++;
    return at;
}

static void skip_string(struct document_scanner *in)
{
    for (in->at++; in->at < in->end; document_scanner_charge(in)) {
        in->at = find_quote_or_backslash(in->at, document_scanner_window(in));
        if (in->at == in->end) return;
        const uint8_t byte = *in->at++;
        if (byte == '"') return;
        if (byte == '\\' && in->at < in->end) in->at++;
    }
}

/* Advances past the next bracket outside a string, and returns it; 0 at the end. */
static uint8_t next_bracket(struct document_scanner *in)
{
    while (in->at < in->end) {
        const uint8_t *stop = document_scanner_window(in);
        const uint8_t *at = in->at;
        while (at < stop && *at != '"' && !is_opening(*at) && !is_closing(*at)) at++;
        in->at = at;
        document_scanner_charge(in);
        if (at == stop) continue;
        if (*at != '"') return *in->at++;
        skip_string(in);
    }
    return 0;
}

/* Returns the depth of the value. Advances by at least one byte, unless the text is at its end. */
static uint64_t skip_value(struct document_scanner *in)
{
    uint64_t depth_max = 0;
    if (in->at == in->end) return 0;
    if (*in->at == '"') {
        skip_string(in);
    } else if (is_opening(*in->at)) {
        in->at++;
        depth_max = 1;
        for (uint64_t depth = 1; depth > 0 && in->at < in->end;) {
            depth = is_opening(next_bracket(in)) ? depth + 1 : depth - 1;
            if (depth > depth_max) depth_max = depth;
        }
    } else {
        const uint8_t *stop = document_scanner_window(in);
        const uint8_t *at = in->at + 1;
        while (at < stop && *at != ',' && !is_closing(*at)) at++;
        in->at = at;
    }
    document_scanner_charge(in);
    return depth_max;
}

static struct slice take_value(struct document_scanner *in)
{
    const uint8_t *begin = in->at;
    (void)skip_value(in); /* The depth is not needed. */
    return document_between(begin, in->at);
}

struct slice document_first(const struct document_context *context, struct slice text)
{
    struct document_scanner in = document_scanner_of(context, text);
    return take_value(&in);
}

uint64_t document_depth(const struct document_context *context, struct slice value)
{
    struct document_scanner in = document_scanner_of(context, value);
    return skip_value(&in);
}

/* ---- containers ------------------------------------------------------------------------------ */

enum document_kind document_kind_of(struct slice value)
{
    switch (value.size > 0 ? value.data[0] : 'n') {
    case 'n': return DOCUMENT_NULL;
    case 't':
    case 'f': return DOCUMENT_BOOLEAN;
    case '"': return DOCUMENT_STRING;
    case '[': return DOCUMENT_ARRAY;
    case '{': return DOCUMENT_OBJECT;
    default: break;
    }
    for (uint64_t at = 1; at < value.size && at < DOCUMENT_NUMBER_SIZE; at++) {
        if (value.data[at] == '.' || value.data[at] == 'e') return DOCUMENT_NUMBER;
    }
    return DOCUMENT_INTEGER;
}

struct document_iterator document_iterate(struct slice container)
{
    if (container.size == 0 || !is_opening(container.data[0]))
        return (struct document_iterator){.rest = slice_text("")};
    return (struct document_iterator){.rest = slice_of(container.data + 1, container.size - 1),
                                      .is_object = container.data[0] == '{'};
}

bool document_next(const struct document_context *context, struct document_iterator *iterator,
                   struct slice *name, struct slice *value)
{
    struct document_scanner in = document_scanner_of(context, iterator->rest);
    if (in.at == in.end || is_closing(*in.at)) return false;
    if (name != NULL) *name = slice_of(in.at, 0);
    if (iterator->is_object) {
        const struct slice found = take_value(&in);
        if (name != NULL) *name = found;
        if (in.at < in.end) in.at++;
    }
    *value = take_value(&in);
    if (in.at < in.end && *in.at == ',') in.at++;
    document_scanner_charge(&in);
    iterator->rest = document_between(in.at, in.end);
    return true;
}

struct slice document_take(const struct document_context *context,
                           struct document_iterator *iterator, uint64_t count)
{
    const uint8_t *begin = iterator->rest.data;
    struct slice last = slice_of(begin, 0);
    while (count > 0 && document_next(context, iterator, NULL, &last)) count--;
    return document_between(begin, last.data + last.size);
}

uint64_t document_count(const struct document_context *context, struct slice container)
{
    struct document_iterator iterator = document_iterate(container);
    struct slice value;
    uint64_t count = 0;
    while (document_next(context, &iterator, NULL, &value)) count++;
    return count;
}

bool document_next_container(const struct document_context *context, struct slice *rest,
                             struct slice *container)
{
    struct document_scanner in = document_scanner_of(context, *rest);
    while (in.at < in.end) {
        if (!is_opening(next_bracket(&in))) continue;
        *container = document_between(in.at - 1, in.end);
        *rest = document_between(in.at, in.end);
        return true;
    }
    return false;
}

/* ---- removal of members ---------------------------------------------------------------------- */

static bool is_hole(struct slice member)
{
    const uint64_t size = strlen(DOCUMENT_HOLE);
    return member.size >= size &&
           memcmp(member.data + member.size - size, DOCUMENT_HOLE, size) == 0;
}

/* Rewrites the object with which @out ends. */
static void fill_object(const struct document_context *context, struct buf *out, uint64_t offset,
                        struct document_list *members, struct buf *scratch)
{
    struct document_iterator rest = document_iterate(
        slice_of(out->data + offset, out->size - offset));
    struct slice name, value;
    members->count = scratch->size = 0;
    while (document_next(context, &rest, &name, &value))
        document_list_add(context, members, document_between(name.data, value.data + value.size));
    for (uint64_t at = 0; at < members->count;) {
        document_charge(context, 1);
        if (is_hole(members->items[at])) {
            members->items[at] = members->items[--members->count];
            continue;
        }
        if (at > 0) buf_u8(scratch, ',');
        document_append(context, scratch, members->items[at++]);
    }
    out->size = offset + 1;
    document_append(context, out, buf_slice(scratch));
    buf_u8(out, '}');
}

void document_fill_holes(const struct document_context *context, struct slice text, struct buf *out)
{
    struct level {
        uint64_t offset; /* Of its opening bracket in @out. */
        bool has_hole;
    } levels[DOCUMENT_DEPTH_MAX + 1];
    struct document_scanner in = document_scanner_of(context, text);
    struct document_list members = {0};
    struct buf *scratch = arena_buf(context->arena);
    const uint8_t *run = in.at; /* The text from here on is not in @out yet. */
    uint32_t depth = 0;
    for (uint8_t bracket = next_bracket(&in); bracket != 0; bracket = next_bracket(&in)) {
        if (is_opening(bracket)) {
            if (depth > DOCUMENT_DEPTH_MAX) break;
            levels[depth++] = (struct level){out->size + (uint64_t)(in.at - run) - 1, false};
        } else if (depth > 1 && is_hole(document_between(run, in.at))) {
            levels[--depth - 1].has_hole = true;
        } else if (depth > 0 && levels[--depth].has_hole) {
            document_append(context, out, document_between(run, in.at));
            run = in.at;
            fill_object(context, out, levels[depth].offset, &members, scratch);
        }
    }
    document_append(context, out, document_between(run, in.end));
}

/* ---- strings --------------------------------------------------------------------------------- */

/* Reads \uXXXX at @offset. Returns UINT32_MAX if it is not there. */
static uint32_t read_code_unit(struct slice text, uint32_t offset)
{
    uint32_t unit = 0;
    if (text.size < offset + 6 || text.data[offset] != '\\' || text.data[offset + 1] != 'u')
        return UINT32_MAX;
    for (uint32_t at = offset + 2; at < offset + 6; at++) {
        const uint32_t digit = (uint32_t)text.data[at] - '0';
        const uint32_t letter = ((uint32_t)text.data[at] | 0x20u) - 'a';
        if (digit > 9 && letter > 5) return UINT32_MAX;
        unit = unit * 16 + (digit <= 9 ? digit : letter + 10);
    }
    return unit;
}

uint32_t document_unescape(struct slice text, uint32_t *point)
{
    static const char letters[] = "\"\\/bfnrt";
    static const char meanings[] = "\"\\/\b\f\n\r\t";
    if (text.size < 2) return 0;
    const char *letter = memchr(letters, text.data[1], sizeof letters - 1);
    if (letter != NULL) {
        *point = (uint8_t)meanings[letter - letters];
        return 2;
    }
    *point = read_code_unit(text, 0);
    if (*point < 0xd800 || (*point > 0xdfff && *point != UINT32_MAX)) return 6;
    const uint32_t low = read_code_unit(text, 6);
    if (*point > 0xdbff || low < 0xdc00 || low > 0xdfff) return 0;
    *point = 0x10000 + (*point - 0xd800) * 0x400 + (low - 0xdc00);
    return 12;
}

uint32_t document_put_utf8(uint8_t out[4], uint32_t point)
{
    static const uint8_t prefixes[] = {0, 0, 0xc0, 0xe0, 0xf0};
    const uint32_t size = point < 0x80 ? 1 : point < 0x800 ? 2 : point < 0x10000 ? 3 : 4;
    for (uint32_t at = size - 1; at > 0; at--, point /= 64) out[at] = (uint8_t)(0x80 + point % 64);
    out[0] = (uint8_t)(prefixes[size] + point);
    return size;
}

struct slice document_string(const struct document_context *context, struct slice value)
{
    if (value.size < 2) return slice_text("");
    const struct slice content = slice_of(value.data + 1, value.size - 2);
    struct document_scanner in = document_scanner_of(context, content);
    while (in.at < in.end && (*in.at != '\\' && *in.at != '"')) {
        in.at = find_quote_or_backslash(in.at, document_scanner_window(&in));
        document_scanner_charge(&in);
    }
    if (in.at == in.end) return content;
    return document_string_into(context, value, arena_alloc(context->arena, content.size));
}

struct slice document_string_into(const struct document_context *context, struct slice value,
                                  uint8_t *bytes)
{
    const struct slice content = slice_of(value.data + 1, value.size < 2 ? 0 : value.size - 2);
    uint64_t size = 0;
    for (struct document_scanner in = document_scanner_of(context, content); in.at < in.end;
         document_scanner_charge(&in)) {
        uint32_t point = 0;
        const uint32_t escape_size = *in.at == '\\' ? document_unescape(
                                                          document_between(in.at, in.end), &point)
                                                    : 0;
        if (escape_size > 0) {
            size += document_put_utf8(bytes + size, point);
            in.at += escape_size;
            continue;
        }
        const uint8_t *stop = find_quote_or_backslash(in.at + 1, document_scanner_window(&in));
        memcpy(bytes + size, in.at, (size_t)(stop - in.at));
        size += (uint64_t)(stop - in.at);
        in.at = stop;
    }
    return slice_of(bytes, size);
}

/* ---- formatting ------------------------------------------------------------------------------ */

static void put_line_break(const struct document_context *context,
                           const struct document_style *style, uint64_t depth, struct buf *out)
{
    document_charge(context, 1 + depth / 16 + depth * style->indent.size / COPY_BYTES_PER_UNIT);
    document_append(context, out, style->newline);
    for (uint64_t i = 0; i < depth; i++) document_append(context, out, style->indent);
}

void document_format(const struct document_context *context, struct slice value,
                     const struct document_style *style, struct buf *out)
{
    uint64_t depth = 0;
    for (struct document_scanner in = document_scanner_of(context, value); in.at < in.end;) {
        const uint8_t byte = *in.at;
        const bool opens = is_opening(byte) && in.end - in.at > 1 && !is_closing(in.at[1]);
        if (!opens && !is_closing(byte) && byte != ',' && byte != ':') {
            document_append(context, out, take_value(&in));
            continue;
        }
        if (is_closing(byte) && depth > 0) put_line_break(context, style, --depth, out);
        buf_u8(out, *in.at++);
        depth += opens;
        if (opens || byte == ',') put_line_break(context, style, depth, out);
        if (byte == ':') document_append(context, out, style->space);
    }
}
