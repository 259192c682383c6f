/* Copies the definitions of search indexes from one FlashKV cluster to another.
 *
 * No command returns a definition, so the target's indexes are known only by name. mirror.indexes tells which of them
 * need no replacement. The commands are not part of a transaction, but can be repeated. */
#include "client/kvctl/copy/mirror.h"

#include <inttypes.h>

#define DEFINITION_VERSION 1u /* See RESERVED_INDEX. */

/* An item of a list in the format of dataset_indexes(). The database is the source's. */
struct definition {
    uint8_t database;
    struct slice name, value;
};

static bool next(struct reader *list, struct definition *index)
{
    if (list->at == list->end) return false;
    index->database = reader_u8(list);
    index->name = reader_sized(list);
    index->value = reader_sized(list);
    return true;
}

static void append(struct buf *list, const struct definition *index)
{
    buf_u8(list, index->database);
    buf_sized(list, index->name);
    buf_sized(list, index->value);
}

static bool contains(const struct buf *list, const struct definition *index, bool compares_value)
{
    struct definition other;
    for (struct reader in = reader_of(buf_slice(list)); next(&in, &other);) {
        if (other.database == index->database && slice_equal(other.name, index->name))
            return !compares_value || slice_equal(other.value, index->value);
    }
    return false;
}

/* Other servers search differently, and an index over a part of its keys would return incomplete results. */
static bool includes_indexes(const struct mirror *mirror)
{
    return mirror->target.is_cluster && !ctl_import_has_prefix(mirror->import);
}

/* Returns the number of indexes. */
static uint64_t list_source(struct mirror *mirror, struct buf *list)
{
    struct buf all = {0};
    struct definition index;
    uint64_t count = 0;
    dataset_indexes(&mirror->shards[0]->dataset, &all);
    for (struct reader in = reader_of(buf_slice(&all)); next(&in, &index);) {
        if (!ctl_import_selects(mirror->import, index.database)) continue;
        append(list, &index);
        count++;
    }
    buf_close(&all);
    return count;
}

/* The values are empty. A target that rejects FT._LIST, as release 0.3 does, counts as having no indexes. */
static uint64_t list_target(struct mirror *mirror, struct buf *list)
{
    uint64_t count = 0;
    for (uint8_t database = 0; database < SPACE_DATABASES && includes_indexes(mirror); database++) {
        const uint64_t number = ctl_import_target(mirror->import, database);
        if (!ctl_import_selects(mirror->import, database) ||
            (mirror->target.databases >> number & 1) == 0)
            continue;
        const struct resp_node *names = target_try(&mirror->target, number,
                                                   TARGET_ARGS(slice_text("FT._LIST")));
        for (uint32_t i = 1; i < names->span; i++, count++)
            append(list, &(struct definition){database, names[i].text, slice_text("")});
    }
    return count;
}

/* Sends @command with the index's name and the sized @arguments. Returns false after an error, which fails the import
 * unless it contains @tolerated. */
static bool execute(struct mirror *mirror, const char *command, const struct definition *index,
                    struct reader arguments, const char *tolerated)
{
    char name[CTL_IMPORT_TEXT_SIZE];
    const struct slice head[] = {slice_text(command), index->name};
    struct buf args = {0};
    buf_append(&args, head, sizeof head);
    while (!arguments.bad && arguments.at != arguments.end) {
        const struct slice argument = reader_sized(&arguments);
        buf_append(&args, &argument, sizeof argument);
    }
    (void)dataset_require(&mirror->shards[0]->dataset, !arguments.bad, DATASET_BAD_INDEX);
    struct resp_node reply = {.kind = RESP_NULL};
    if (mirror_is_ok(mirror) && !mirror->import->is_dry_run)
        reply = *target_try(&mirror->target, ctl_import_target(mirror->import, index->database),
                            (const void *)args.data, (uint32_t)(args.size / sizeof head[0]));
    buf_close(&args);
    if (reply.kind != RESP_ERROR) return true;
    if (memmem(reply.text.data, reply.text.size, tolerated, strlen(tolerated)) == NULL)
        ctl_import_fail(mirror->import, CTL_REFUSED, "target", "the target rejects %s %s: %.*s",
                        command, ctl_import_key_text(index->name, name), (int)reply.text.size,
                        (const char *)reply.text.data);
    return false;
}

/* Returns false if the target has an index with this name, or after a failure. */
static bool create(struct mirror *mirror, const struct definition *index)
{
    struct reader value = reader_of(index->value);
    const uint8_t version = reader_u8(&value);
    (void)reader_u64(&value); /* The target assigns its own log index. */
    value.bad |= version != DEFINITION_VERSION;
    return execute(mirror, "FT.CREATE", index, value, "already exists");
}

static void update_target(struct mirror *mirror, const struct buf *source, bool prunes)
{
    char name[CTL_IMPORT_TEXT_SIZE];
    struct ctl_import *import = mirror->import;
    struct buf present = {0};
    struct definition index;
    if (prunes) (void)list_target(mirror, &present);
    for (struct reader in = reader_of(buf_slice(&present)); next(&in, &index);) {
        if (!contains(source, &index, false))
            (void)execute(mirror, "FT.DROPINDEX", &index, (struct reader){0}, "no such index");
    }
    import->index_count = 0;
    for (struct reader in = reader_of(buf_slice(source)); next(&in, &index);) {
        const bool exists = contains(&present, &index, false);
        const bool is_current = exists && contains(&mirror->indexes, &index, true);
        if (exists && !is_current)
            (void)execute(mirror, "FT.DROPINDEX", &index, (struct reader){0}, "no such index");
        /* With @prunes, the index can exist only because a reply was lost. */
        if (is_current || create(mirror, &index) || prunes) {
            import->index_count++;
        } else if (import->exit == CTL_DONE) {
            ctl_note(import->ctl, &import->progress,
                     "the search index \"%s\" already exists and keeps its definition; to replace "
                     "it, drop it with FT.DROPINDEX and run the command again",
                     ctl_import_key_text(index.name, name));
        }
    }
    buf_close(&present);
}

void mirror_copy_indexes(struct mirror *mirror, bool prunes)
{
    struct ctl_import *import = mirror->import;
    struct buf source = {0};
    const uint64_t count = list_source(mirror, &source);
    if (includes_indexes(mirror)) {
        update_target(mirror, &source, prunes);
    } else if (count > 0 && !slice_equal(buf_slice(&source), buf_slice(&mirror->indexes))) {
        ctl_note(import->ctl, &import->progress,
                 "not %s: %" PRIu64
                 " search indexes; if the target needs them, create them with FT.CREATE",
                 import->is_export ? "exported" : "imported with --prefix", count);
    }
    buf_close(&mirror->indexes);
    mirror->indexes = source;
}

void mirror_assume_indexes(struct mirror *mirror)
{
    mirror->indexes.size = 0;
    (void)list_source(mirror, &mirror->indexes);
}

bool mirror_target_has_index(struct mirror *mirror)
{
    struct buf present = {0};
    const uint64_t count = list_target(mirror, &present);
    buf_close(&present);
    return count > 0;
}

bool mirror_has_same_indexes(struct mirror *mirror)
{
    struct buf source = {0};
    struct buf present = {0};
    struct definition index;
    if (!includes_indexes(mirror)) return true;
    bool is_same = list_source(mirror, &source) == list_target(mirror, &present);
    for (struct reader in = reader_of(buf_slice(&source)); is_same && next(&in, &index);)
        is_same = contains(&present, &index, false);
    buf_close(&source);
    buf_close(&present);
    return is_same;
}
