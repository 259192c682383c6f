#include "node/search/words.h"

#include <utf8proc.h>

#define STEP_SIZE 4096u
#define STEP_UNITS 32u
#define CHARACTER_SIZE_MAX 4u
/* The two lower-case forms of one Greek letter. */
#define FINAL_SIGMA 0x3C2
#define SIGMA 0x3C3

static bool is_space(uint8_t byte)
{
    return byte == ' ' || (byte >= '\t' && byte <= '\r');
}

bool words_is_separator(uint8_t byte)
{
    if (byte >= 0x80 || (byte >= '0' && byte <= '9')) return false;
    const uint32_t lower = byte | 0x20u;
    return (lower < 'a' || lower > 'z') && byte != '_' && byte != '\\';
}

/* The size of the white space or punctuation that the non-ASCII @text begins with, or 0. */
static uint64_t unicode_separator_size(struct slice text)
{
    utf8proc_int32_t code = 0;
    const utf8proc_ssize_t size = utf8proc_iterate(text.data, (utf8proc_ssize_t)text.size, &code);
    if (size <= 0) return 0;
    const utf8proc_category_t category = utf8proc_category(code);
    const bool is_separator = (category >= UTF8PROC_CATEGORY_PD &&
                               category <= UTF8PROC_CATEGORY_PO) ||
                              (category >= UTF8PROC_CATEGORY_ZS &&
                               category <= UTF8PROC_CATEGORY_ZP);
    return is_separator ? (uint64_t)size : 0;
}

bool words_next(const struct document_context *context, struct slice *text, struct slice *word)
{
    uint64_t begin = 0;
    uint64_t at = 0;
    bool is_escaped = false;
    for (uint64_t step = 1; at < text->size; step++) {
        const uint8_t byte = text->data[at];
        const uint64_t separator_size = byte < 0x80 ? words_is_separator(byte)
                                                    : unicode_separator_size(slice_of(
                                                          text->data + at, text->size - at));
        if (step % STEP_SIZE == 0) document_charge(context, STEP_UNITS);
        if (is_escaped || separator_size == 0) {
            is_escaped = !is_escaped && byte == '\\';
            at++;
        } else if (at > begin) {
            break;
        } else {
            begin = at += separator_size;
        }
    }
    if (at == begin) return false;
    *word = slice_of(text->data + begin, at - begin);
    *text = slice_of(text->data + at, text->size - at);
    return true;
}

struct slice words_trim(struct slice text)
{
    while (text.size > 0 && is_space(text.data[0])) text = slice_of(text.data + 1, text.size - 1);
    while (text.size > 0 && is_space(text.data[text.size - 1])) text.size--;
    return text;
}

/* Appends the character at the start of @text in lower case, and returns its size in @text. */
static uint64_t append_lower(struct buf *out, struct slice text)
{
    utf8proc_int32_t code = 0;
    const utf8proc_ssize_t size = utf8proc_iterate(text.data, (utf8proc_ssize_t)text.size, &code);
    if (size <= 0) {
        buf_u8(out, text.data[0]);
        return 1;
    }
    uint8_t *end = buf_reserve(out, CHARACTER_SIZE_MAX);
    code = code == FINAL_SIGMA ? SIGMA : utf8proc_tolower(code);
    out->size += (uint64_t)utf8proc_encode_char(code, end);
    return (uint64_t)size;
}

void words_append(const struct document_context *context, struct buf *out, struct slice text,
                  uint32_t flags)
{
    const bool folds = (flags & WORDS_FOLD) != 0;
    for (uint64_t at = 0, step = 1; at < text.size; step++) {
        if (step % STEP_SIZE == 0) document_charge(context, STEP_UNITS);
        if (text.data[at] == '\\' && (flags & WORDS_UNESCAPE) != 0 && at + 1 < text.size) at++;
        const uint8_t byte = text.data[at];
        if (folds && byte >= 0x80) {
            at += append_lower(out, slice_of(text.data + at, text.size - at));
            continue;
        }
        if (out->size == out->capacity) (void)buf_reserve(out, 1);
        out->data[out->size++] = folds && byte >= 'A' && byte <= 'Z' ? (uint8_t)(byte + 32) : byte;
        at++;
    }
}
