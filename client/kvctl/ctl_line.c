#include "client/kvctl/ctl.h"

#include <errno.h>
#include <stdlib.h>

#include "node/resp/resp.h"
#include "storage/base/input.h"

bool ctl_number(struct kv_bytes text, int64_t least, int64_t most, int64_t *value)
{
    const char *digits = text.data;
    char *end = NULL;
    if (text.size == 0 || strlen(digits) != text.size) return false;
    const char first = digits[0] == '-' ? digits[1] : digits[0];
    if (first < '0' || first > '9') return false; /* strtoll also takes spaces and "+" */
    errno = 0;
    const long long number = strtoll(digits, &end, 10);
    if (errno != 0 || *end != 0 || number < least || number > most) return false;
    *value = number;
    return true;
}

bool ctl_ms(struct kv_bytes text, int64_t least, int64_t most, int64_t *value)
{
    uint64_t ms = 0;
    if (ctl_number(text, least, most, value)) return true;
    if (text.size == 0 || input_ms(slice_of(text.data, text.size), &ms) != NULL) return false;
    if ((int64_t)ms < least || (int64_t)ms > most) return false;
    *value = (int64_t)ms;
    return true;
}

/* Copies one word to @out; gives where it ends, or NULL: its quote is not closed. */
static const char *take_word(const char *at, char *out, size_t *size)
{
    while (*at != 0 && !resp_is_space((uint8_t)*at)) {
        const char quote = *at == '"' || *at == '\'' ? *at++ : 0;
        if (quote == 0) {
            out[(*size)++] = *at++;
            continue;
        }
        while (*at != 0 && *at != quote) {
            char byte = *at++;
            if (byte == '\\' && quote == '"' && *at != 0)
                at += resp_unescape(slice_of(at, strnlen(at, 3)), (uint8_t *)&byte);
            if (byte == '\\' && quote == '\'' && *at == '\'') byte = *at++;
            out[(*size)++] = byte;
        }
        if (*at != quote) return NULL;
        at++;
    }
    return at;
}

static bool begins_comment(const char *at, bool is_first)
{
    if (is_first) return *at == '#' || *at == ';';
    if (*at++ != '#' || !resp_is_space((uint8_t)*at)) return false;
    while (resp_is_space((uint8_t)*at)) at++;
    return *at != 0;
}

/* What people cannot see in a word that lies from @begin to @end in its line, or NULL. *@is_open: a quote of a word
 * processor began in a word before it and has not ended. */
static const char *find_copied(const char *begin, const char *end, bool is_first, bool *is_open)
{
    const struct slice word = slice_of(begin, (uint64_t)(end - begin));
    const bool ends = input_is_curly(word, true);
    if (is_first && memmem(begin, word.size, "\xc2\xa0", 2) != NULL) {
        return "it contains no-break spaces, probably from pasted text; retype them";
    }
    if (*is_open && ends) return "it contains typographic quotes; write \" or '";
    *is_open = (*is_open || input_is_curly(word, false)) && !ends;
    return NULL;
}

int ctl_split(const char *line, struct kv_bytes *words, size_t *columns, char **memory,
              const char **wrong)
{
    int count = 0;
    const char *at = line;
    bool is_open = false;
    /* Each word ends with a zero byte in place of the space behind it, so the line's size is enough. */
    char *out = malloc(strlen(line) + 2);
    *memory = out;
    *wrong = out == NULL ? "no memory" : NULL;
    columns[0] = 1;
    while (*wrong == NULL) {
        size_t size = 0;
        while (resp_is_space((uint8_t)*at)) at++;
        if (*at == 0 || begins_comment(at, count == 0)) return count;
        const char *begin = at;
        if (count == (int)CTL_WORDS_MAX) {
            *wrong = "there are too many words";
        } else {
            at = take_word(at, out, &size);
            *wrong = at == NULL ? "a quote is not closed"
                                : find_copied(begin, at, count == 0, &is_open);
        }
        columns[*wrong != NULL ? 0 : count] = (size_t)(begin - line) + 1;
        if (*wrong != NULL) break;
        out[size] = 0;
        words[count++] = kv_bytes_of(out, size);
        out += size + 1;
    }
    return -1;
}

/* ---- replies --------------------------------------------------------------------------------- */

const struct kv_reply *ctl_field(const struct kv_reply *map, const char *name)
{
    static const struct kv_reply nil = {.type = KV_NIL};
    if (map->type != KV_MAP && map->type != KV_ARRAY) return &nil;
    for (size_t i = 0; i + 1 < map->count; i += 2) {
        const struct kv_reply *key = &map->items[i];
        if (key->type == KV_STRING && strcmp(key->data, name) == 0) return key + 1;
    }
    return &nil;
}

uint64_t ctl_field_number(const struct kv_reply *map, const char *name)
{
    const struct kv_reply *value = ctl_field(map, name);
    return value->type == KV_INTEGER && value->integer > 0 ? (uint64_t)value->integer : 0;
}

const char *ctl_field_text(const struct kv_reply *map, const char *name)
{
    const struct kv_reply *value = ctl_field(map, name);
    return value->type == KV_STRING ? value->data : "";
}

bool ctl_next_value(const struct ctl_args *args, enum ctl_option option, size_t *at,
                    struct kv_bytes *value)
{
    while (*at < args->given_count && args->given[*at].option != option) ++*at;
    if (*at == args->given_count) return false;
    *value = args->given[(*at)++].value;
    return true;
}
