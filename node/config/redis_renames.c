#include "node/config/redis_renames.h"

static const char gone[] = "(renamed or disabled)";

static struct slice take_text(struct slice *rest)
{
    const struct slice text = slice_text((const char *)rest->data);
    *rest = slice_of(rest->data + text.size + 1, rest->size - text.size - 1);
    return text;
}

bool redis_renames_next(struct slice *rest, struct redis_rename *rename)
{
    if (rest->size == 0) return false;
    rename->original = take_text(rest);
    rename->name = take_text(rest);
    return true;
}

/* @listed is from the list, so a zero byte follows it. */
static bool is_named(struct slice name, struct slice listed)
{
    return name.size == listed.size && name.size > 0 &&
           slice_equal_fold(name, (const char *)listed.data);
}

bool redis_renames_has(struct slice list, struct slice original, struct slice *name)
{
    for (struct redis_rename rename; redis_renames_next(&list, &rename);) {
        if (!is_named(original, rename.original)) continue;
        if (name != NULL) *name = rename.name;
        return true;
    }
    return false;
}

struct slice redis_renames_resolve(struct slice list, struct slice name)
{
    struct slice resolved = name;
    for (struct redis_rename rename; redis_renames_next(&list, &rename);) {
        if (is_named(name, rename.name)) return rename.original;
        if (is_named(name, rename.original)) resolved = slice_text(gone);
    }
    return resolved;
}

bool redis_renames_is_gone(struct slice resolved)
{
    return (const void *)resolved.data == gone;
}

static void put_text(struct buf *list, struct slice text)
{
    for (uint64_t i = 0; i < text.size; i++) {
        const uint8_t byte = text.data[i];
        buf_u8(list, byte >= 'A' && byte <= 'Z' ? (uint8_t)(byte + 32) : byte);
    }
    buf_u8(list, 0);
}

const char *redis_renames_add(struct buf *list, struct slice from, struct slice to)
{
    struct buf next = {0};
    struct slice rest = buf_slice(list);
    const struct slice original = redis_renames_resolve(rest, from);
    if (from.size == 0 || redis_renames_is_gone(original)) return REDIS_RENAMES_UNKNOWN_TEXT;
    for (struct redis_rename rename; redis_renames_next(&rest, &rename);) {
        if (rename.original.data == original.data) continue;
        if (is_named(to, rename.name)) {
            buf_close(&next);
            return REDIS_RENAMES_TAKEN_TEXT;
        }
        put_text(&next, rename.original);
        put_text(&next, rename.name);
    }
    put_text(&next, original);
    put_text(&next, to);
    buf_close(list);
    *list = next;
    return NULL;
}
