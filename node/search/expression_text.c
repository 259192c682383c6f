/* expression_text.c - the string functions of expressions. Offsets and lengths count bytes. */
#include "node/search/expression_function.h"

#include <math.h>
#include <stdio.h>
#include <utf8proc.h>

#define BYTES_PER_UNIT 64u
#define CHARACTER_SIZE_MAX 4u
#define PARTS_MAX 1024u /* Like Redis, split() drops further parts. */
/* The two lower-case forms of one Greek letter. */
#define FINAL_SIGMA 0x3C2
#define SIGMA 0x3C3

/* Call in each iteration of a loop over bytes. */
static void charge_step(const struct expression_call *call, uint64_t step)
{
    document_charge(call->context, (step + 1) % BYTES_PER_UNIT == 0);
}

/* The size of the scratch buffer has been reserved. */
static struct cell scratch_text(const struct expression_call *call)
{
    return cell_text(arena_copy(call->context->arena, buf_slice(call->scratch)));
}

/* ---- conversions ----------------------------------------------------------------------------- */

/* Bytes that are not UTF-8 stay as they are. */
static struct cell change_case(struct expression_call *call,
                               utf8proc_int32_t (*change)(utf8proc_int32_t code))
{
    const struct slice text = call->args[0].text;
    struct buf *out = call->scratch;
    for (uint64_t at = 0, step = 0; at < text.size && out->size <= call->size_left; step++) {
        utf8proc_int32_t code = 0;
        const utf8proc_ssize_t size = utf8proc_iterate(text.data + at,
                                                       (utf8proc_ssize_t)(text.size - at), &code);
        document_charge(call->context, step % 16 == 0);
        if (size <= 0) {
            buf_u8(out, text.data[at++]);
            continue;
        }
        uint8_t *end = buf_reserve(out, CHARACTER_SIZE_MAX);
        out->size += (uint64_t)utf8proc_encode_char(change(code == FINAL_SIGMA ? SIGMA : code),
                                                    end);
        at += (uint64_t)size;
    }
    return expression_function_copy(call, buf_slice(out));
}

static struct cell lower(struct expression_call *call)
{
    return change_case(call, utf8proc_tolower);
}

static struct cell upper(struct expression_call *call)
{
    return change_case(call, utf8proc_toupper);
}

/* As in Redis, a fraction has 12 significant digits. */
static struct slice text_of(const struct cell *cell, char room[CELL_TEXT_SIZE])
{
    if (cell->kind != CELL_NUMBER || cell->text.size > 0 ||
        (cell->number == trunc(cell->number) && fabs(cell->number) < CELL_INTEGER_END))
        return cell_as_text(cell, room);
    (void)snprintf(room, CELL_TEXT_SIZE, "%.12g", cell->number);
    return slice_text(room);
}

static struct cell to_str(struct expression_call *call)
{
    char room[CELL_TEXT_SIZE];
    return expression_function_copy(call, text_of(&call->args[0], room));
}

static struct cell format(struct expression_call *call)
{
    char room[CELL_TEXT_SIZE];
    uint32_t used_count = 1;
    struct reader in = reader_of(call->args[0].text);
    for (uint64_t step = 0; in.at != in.end; step++) {
        struct slice piece = reader_bytes(&in, 1);
        const bool is_directive = piece.data[0] == '%';
        const uint8_t conversion = is_directive ? reader_u8(&in) : 0;
        document_charge(call->context, step % 16 == 0);
        if (conversion == 's' && used_count < call->count) {
            const struct cell *cell = &call->args[used_count++];
            piece = cell->kind == CELL_NONE ? slice_text("(null)") : text_of(cell, room);
        } else if (is_directive && conversion != '%') {
            call->error = conversion == 's'
                              ? "ERR Not enough arguments for format: give one for each %s"
                              : "ERR Unknown format specifier passed: format() has %s and %%";
        }
        if (!expression_function_reserve(call, piece.size)) return cell_none();
        buf_append(call->scratch, piece.data, piece.size);
    }
    return scratch_text(call);
}

/* ---- parts ----------------------------------------------------------------------------------- */

/* Limits the number in @cell to 0 to @size. A negative one counts back from @size. */
static uint64_t position_of(const struct cell *cell, uint64_t size)
{
    const double number = trunc(cell_as_number(cell));
    return (uint64_t)fmin(fmax(number < 0 ? (double)size + number : number, 0), (double)size);
}

static struct cell substr(struct expression_call *call)
{
    const struct slice text = call->args[0].text;
    if (text.size == 0) return call->args[0];
    const uint64_t offset = position_of(&call->args[1], text.size);
    return cell_text(slice_of(text.data + offset, position_of(&call->args[2], text.size - offset)));
}

enum role { ROLE_CONTENT, ROLE_PADDING, ROLE_SEPARATOR };

static void assign_role(const struct expression_call *call, struct slice bytes, enum role role,
                        uint8_t roles[UINT8_MAX + 1])
{
    for (uint64_t at = 0; at < bytes.size; at++) {
        charge_step(call, at);
        roles[bytes.data[at]] = (uint8_t)role;
    }
}

static struct cell split(struct expression_call *call)
{
    uint8_t roles[UINT8_MAX + 1] = {ROLE_CONTENT};
    assign_role(call, call->count > 2 ? call->args[2].text : slice_text(" "), ROLE_PADDING, roles);
    assign_role(call, call->count > 1 ? call->args[1].text : slice_text(","), ROLE_SEPARATOR,
                roles);

    const struct slice text = call->args[0].text;
    struct buf *parts = call->scratch;
    struct cell part = cell_text(slice_text(""));
    for (uint64_t at = 0; at <= text.size && parts->size < PARTS_MAX * sizeof part; at++) {
        const enum role role = at < text.size ? roles[text.data[at]] : ROLE_SEPARATOR;
        charge_step(call, at);
        if (role == ROLE_CONTENT) {
            if (part.text.size == 0) part.text.data = text.data + at;
            part.text.size = (uint64_t)(text.data + at + 1 - part.text.data);
        } else if (role == ROLE_SEPARATOR && part.text.size > 0) {
            buf_append(parts, &part, sizeof part);
            part.text.size = 0;
        }
    }
    if (!expression_function_reserve(call, parts->size)) return cell_none();
    return (struct cell){.kind = CELL_LIST, .text = scratch_text(call).text};
}

/* ---- tests ----------------------------------------------------------------------------------- */

static struct cell length(struct expression_call *call)
{
    return cell_number((double)call->args[0].text.size);
}

static struct cell startswith(struct expression_call *call)
{
    const struct slice prefix = call->args[1].text;
    return cell_number(prefix.size == 0 || slice_has_prefix(call->args[0].text, prefix));
}

/* Returns how much of @needle is matched after @byte, if @size bytes were before it. */
static uint32_t extend_match(struct slice needle, const uint32_t *borders, uint32_t size,
                             uint8_t byte)
{
    while (size > 0 && (size == needle.size || needle.data[size] != byte)) size = borders[size - 1];
    return size + (needle.data[size] == byte);
}

/* Uses the Knuth-Morris-Pratt algorithm. Occurrences may overlap, so repeating memmem() would take quadratic time. */
static struct cell contains(struct expression_call *call)
{
    const struct slice text = call->args[0].text;
    const struct slice needle = call->args[1].text;
    if (needle.size == 0) return cell_number((double)text.size + 1);
    if (!expression_function_reserve(call, needle.size * sizeof(uint32_t))) return cell_none();

    uint32_t *borders = (void *)buf_extend(call->scratch, needle.size * sizeof *borders);
    borders[0] = 0;
    for (uint64_t at = 1; at < needle.size; at++) {
        charge_step(call, at);
        borders[at] = extend_match(needle, borders, borders[at - 1], needle.data[at]);
    }

    uint64_t count = 0;
    uint32_t size = 0;
    for (uint64_t at = 0; at < text.size; at++) {
        charge_step(call, at);
        size = extend_match(needle, borders, size, text.data[at]);
        count += size == needle.size;
    }
    return cell_number((double)count);
}

const struct expression_function expression_text_functions[] = {
    {"lower", "t", .of_cells = lower},        {"upper", "t", .of_cells = upper},
    {"to_str", "a", .of_cells = to_str},      {"format", "t*", .of_cells = format},
    {"substr", "tnn", .of_cells = substr},    {"split", "tTT", .of_cells = split},
    {"strlen", "t", .of_cells = length},      {"startswith", "tt", .of_cells = startswith},
    {"contains", "tt", .of_cells = contains}, {0},
};
