/* document_members.c - operations that look up many members by name. They sort the names, because a client could
 * choose names that collide in a hash table. */
#include "node/types/json/document_inner.h"

#define NAME_BYTES_PER_UNIT 1024u
#define COMPARISONS_PER_UNIT 8u

static int compare_names(const struct document_context *context, struct slice a, struct slice b)
{
    if (a.size != b.size) return a.size < b.size ? -1 : 1;
    document_charge(context, a.size / NAME_BYTES_PER_UNIT);
    return memcmp(a.data, b.data, a.size);
}

/* One pass of a stable merge sort, over sorted runs of @width names. */
static void merge_runs(const struct document_context *context, struct document_index *index,
                       uint64_t width)
{
    const struct document_list from = index->names;
    struct document_list to = index->spare;
    to.count = 0;
    for (uint64_t begin = 0; begin < from.count; begin += 2 * width) {
        const uint64_t middle = begin + width < from.count ? begin + width : from.count;
        const uint64_t end = middle + width < from.count ? middle + width : from.count;
        for (uint64_t left = begin, right = middle; left < middle || right < end;) {
            const bool is_left = right == end ||
                                 (left < middle &&
                                  compare_names(context, from.items[left], from.items[right]) <= 0);
            document_list_add(context, &to, from.items[is_left ? left++ : right++]);
            document_charge(context, to.count % COMPARISONS_PER_UNIT == 0);
        }
    }
    index->names = to;
    index->spare = from;
}

static void build_index(const struct document_context *context, struct document_index *index,
                        struct slice object)
{
    struct document_iterator members = document_iterate(object);
    struct slice name, value;
    index->object = object;
    index->names.count = 0;
    document_charge(context, 1);
    while (document_next(context, &members, &name, &value))
        document_list_add(context, &index->names, name);
    for (uint64_t width = 1; width < index->names.count; width *= 2)
        merge_runs(context, index, width);
}

static bool has_name_at(const struct document_context *context, const struct document_index *index,
                        uint64_t at, struct slice name)
{
    return at < index->names.count && compare_names(context, index->names.items[at], name) == 0;
}

/* The position of the first name that is not below @name. */
static uint64_t search(const struct document_context *context, const struct document_index *index,
                       struct slice name)
{
    uint64_t low = 0;
    document_charge(context, 1);
    for (uint64_t high = index->names.count; low < high;) {
        const uint64_t middle = low + (high - low) / 2;
        if (compare_names(context, index->names.items[middle], name) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static struct slice value_at(const struct document_context *context,
                             const struct document_index *index, uint64_t at)
{
    const uint8_t *end = index->object.data + index->object.size;
    const uint8_t *colon = index->names.items[at].data + index->names.items[at].size;
    return document_first(context, document_between(colon + (colon < end), end));
}

static bool find_member(const struct document_context *context, const struct document_index *index,
                        struct slice name, struct slice *value)
{
    const uint64_t at = search(context, index, name);
    if (!has_name_at(context, index, at, name)) return false;
    *value = value_at(context, index, at);
    return true;
}

/* @out ends with an opening brace or a member. */
static void put_name(const struct document_context *context, struct buf *out, struct slice name)
{
    if (out->data[out->size - 1] != '{') buf_u8(out, ',');
    document_append(context, out, name);
    buf_u8(out, ':');
}

/* ---- duplicates ------------------------------------------------------------------------------ */

bool document_has_duplicates(const struct document_context *context, struct document_index *index,
                             struct slice object)
{
    build_index(context, index, object);
    for (uint64_t at = 1; at < index->names.count; at++) {
        if (has_name_at(context, index, at, index->names.items[at - 1])) return true;
        document_charge(context, at % COMPARISONS_PER_UNIT == 0);
    }
    return false;
}

void document_deduplicate(const struct document_context *context,
                          const struct document_index *index, struct buf *out)
{
    struct document_iterator members = document_iterate(index->object);
    struct slice name, value;
    buf_u8(out, '{');
    while (document_next(context, &members, &name, &value)) {
        uint64_t at = search(context, index, name);
        if (index->names.items[at].data != name.data) continue;
        while (has_name_at(context, index, at + 1, name))
            document_charge(context, ++at % COMPARISONS_PER_UNIT == 0);
        put_name(context, out, name);
        document_append(context, out, value_at(context, index, at));
    }
    buf_u8(out, '}');
}

/* ---- equality -------------------------------------------------------------------------------- */

/* False if the values certainly differ. Adds them to @pending if that depends on their items. */
static bool may_be_equal(const struct document_context *context, struct slice a, struct slice b,
                         struct document_list *pending)
{
    if (a.size != b.size) return false; /* Reordering members keeps the size. */
    if (a.size == 0 || compare_names(context, a, b) == 0) return true;
    if (a.data[0] != b.data[0] || (a.data[0] != '[' && a.data[0] != '{')) return false;
    document_list_add(context, pending, a);
    document_list_add(context, pending, b);
    return true;
}

bool document_equal(const struct document_context *context, struct slice a, struct slice b)
{
    struct document_list pending = {0};
    struct document_index index = {0};
    if (!may_be_equal(context, a, b, &pending)) return false;
    while (pending.count > 0) {
        pending.count -= 2;
        struct document_iterator left = document_iterate(pending.items[pending.count]);
        struct document_iterator right = document_iterate(pending.items[pending.count + 1]);
        struct slice name;
        if (left.is_object) build_index(context, &index, pending.items[pending.count + 1]);
        /* The containers have the same size, so the right one cannot have further items. */
        while (document_next(context, &left, &name, &a)) {
            const bool is_found = left.is_object ? find_member(context, &index, name, &b)
                                                 : document_next(context, &right, NULL, &b);
            if (!is_found || !may_be_equal(context, a, b, &pending)) return false;
        }
    }
    return true;
}

/* ---- merging --------------------------------------------------------------------------------- */

/* A pair of objects that are being merged. */
struct level {
    struct level *parent, *child;
    struct document_iterator target, patch;
    struct document_index target_names, patch_names;
};

static struct level *enter(const struct document_context *context, struct level *parent,
                           struct slice target, struct slice patch)
{
    if (parent->child == NULL) {
        parent->child = arena_alloc(context->arena, sizeof *parent->child);
        *parent->child = (struct level){.parent = parent};
    }
    struct level *level = parent->child;
    if (document_kind_of(target) != DOCUMENT_OBJECT) target = slice_text("{}");
    level->target = document_iterate(target);
    level->patch = document_iterate(patch);
    build_index(context, &level->target_names, target);
    build_index(context, &level->patch_names, patch);
    return level;
}

/* Copies members up to the name of the next one that the patch sets. False at the end of the object. */
static bool next_change(const struct document_context *context, struct level *level,
                        struct slice *target, struct slice *patch, struct buf *out)
{
    struct slice name;
    while (document_next(context, &level->target, &name, target)) {
        const bool is_patched = find_member(context, &level->patch_names, name, patch);
        if (is_patched && document_kind_of(*patch) == DOCUMENT_NULL) continue;
        put_name(context, out, name);
        if (is_patched) return true;
        document_append(context, out, *target);
    }
    while (document_next(context, &level->patch, &name, patch)) {
        if (document_kind_of(*patch) == DOCUMENT_NULL ||
            find_member(context, &level->target_names, name, target))
            continue;
        put_name(context, out, name);
        *target = slice_text("null");
        return true;
    }
    return false;
}

void document_merge(const struct document_context *context, struct slice target, struct slice patch,
                    struct buf *out)
{
    struct level root = {0};
    struct level *level = &root;
    do {
        if (document_kind_of(patch) == DOCUMENT_OBJECT) {
            level = enter(context, level, target, patch);
            buf_u8(out, '{');
        } else {
            document_append(context, out, patch);
        }
        for (; level != &root && !next_change(context, level, &target, &patch, out);
             level = level->parent)
            buf_u8(out, '}');
    } while (level != &root);
}
