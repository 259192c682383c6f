#include "node/search/words.h"

#include <utf8proc.h>

#include "storage/base/check.h"

#define STEP_SIZE 4096u
#define STEP_UNITS 32u
#define CHARACTER_SIZE_MAX 4u
#define FOLDED_CHARACTERS_MAX 3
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

static inline bool next_word(const struct document_context *context, bool splits_ascii,
                             struct slice *text, struct slice *word)
{
    uint64_t begin = 0;
    uint64_t at = 0;
    bool is_escaped = false;
    for (uint64_t step = 1; at < text->size; step++) {
        const uint8_t byte = text->data[at];
        const uint64_t separator_size = byte < 0x80 ? splits_ascii && words_is_separator(byte)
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

bool words_next(const struct document_context *context, struct slice *text, struct slice *word)
{
    return next_word(context, true, text, word);
}

bool words_next_unicode(const struct document_context *context, struct slice *text,
                        struct slice *word)
{
    return next_word(context, false, text, word);
}

int words_compare(const void *a, const void *b)
{
    return slice_compare(*(const struct slice *)a, *(const struct slice *)b);
}

struct slice words_trim(struct slice text)
{
    while (text.size > 0 && is_space(text.data[0])) text = slice_of(text.data + 1, text.size - 1);
    while (text.size > 0 && is_space(text.data[text.size - 1])) text.size--;
    return text;
}

int32_t words_take_character(struct slice *text)
{
    utf8proc_int32_t code = text->data[0];
    utf8proc_ssize_t size = 1;
    if (code >= 0x80) size = utf8proc_iterate(text->data, (utf8proc_ssize_t)text->size, &code);
    if (size <= 0) {
        code = -text->data[0];
        size = 1;
    }
    *text = slice_of(text->data + size, text->size - (uint64_t)size);
    return code;
}

/* Appends the character at the start of @text without its case, and returns its size in @text. */
static uint64_t append_folded(struct buf *out, struct slice text, uint32_t flags)
{
    struct slice rest = text;
    const int32_t code = words_take_character(&rest);
    if (code < 0) {
        buf_u8(out, text.data[0]);
        return 1;
    }

    /* Lower case comes first, so that the Turkish dotted I becomes a plain i. */
    utf8proc_int32_t codes[FOLDED_CHARACTERS_MAX] = {code == FINAL_SIGMA ? SIGMA
                                                                         : utf8proc_tolower(code)};
    utf8proc_ssize_t count = 1;
    if ((flags & WORDS_FOLD_FULLY) != 0)
        count = utf8proc_decompose_char(codes[0], codes, FOLDED_CHARACTERS_MAX, UTF8PROC_CASEFOLD,
                                        NULL);
    CHECK(count <= FOLDED_CHARACTERS_MAX);
    for (utf8proc_ssize_t i = 0; i < count; i++) {
        uint8_t *end = buf_reserve(out, CHARACTER_SIZE_MAX);
        out->size += (uint64_t)utf8proc_encode_char(codes[i], end);
    }
    return text.size - rest.size;
}

/* True if a backslash before @byte is removed. */
static bool is_escapable(uint8_t byte, uint32_t flags)
{
    if ((flags & WORDS_UNESCAPE_PUNCTUATION) == 0) return (flags & WORDS_UNESCAPE) != 0;
    return words_is_separator(byte) || byte == '_' || byte == '\\';
}

void words_append(const struct document_context *context, struct buf *out, struct slice text,
                  uint32_t flags)
{
    const bool folds = (flags & (WORDS_FOLD | WORDS_FOLD_FULLY)) != 0;
    for (uint64_t at = 0, step = 1; at < text.size; step++) {
        if (step % STEP_SIZE == 0) document_charge(context, STEP_UNITS);
        if (text.data[at] == '\\' && at + 1 < text.size && is_escapable(text.data[at + 1], flags))
            at++;
        const uint8_t byte = text.data[at];
        if (folds && byte >= 0x80) {
            at += append_folded(out, slice_of(text.data + at, text.size - at), flags);
            continue;
        }
        if (out->size == out->capacity) (void)buf_reserve(out, 1);
        out->data[out->size++] = folds && byte >= 'A' && byte <= 'Z' ? (uint8_t)(byte + 32) : byte;
        at++;
    }
}
