/* The options that all copies have, and the keys that they select. */
#include "client/kvctl/copy/ctl_import.h"

#include <stdlib.h>

#include "client/kvctl/backup/dataset.h"
#include "storage/base/hash.h"

static int compare_slices(const void *a, const void *b)
{
    return slice_compare(*(const struct slice *)a, *(const struct slice *)b);
}

static void parse_prefixes(struct ctl_import *import, const struct ctl_args *args)
{
    struct slice *prefixes = import->prefixes;
    size_t count = 0;
    size_t at = 0;
    prefixes[0] = slice_text("");
    for (struct kv_bytes value; ctl_next_value(args, CTL_PREFIX, &at, &value);) {
        /* An unset shell variable must not select every key. */
        if (value.size == 0)
            ctl_import_fail(import, CTL_USAGE, "usage",
                            "--prefix is empty; omit it to copy all keys");
        prefixes[count++] = slice_of(value.data, value.size);
    }
    qsort(prefixes, count, sizeof *prefixes, compare_slices);
    import->prefix_count = 1;
    for (size_t i = 1; i < count; i++) {
        if (!dataset_has_prefix(prefixes[i], prefixes[import->prefix_count - 1]))
            prefixes[import->prefix_count++] = prefixes[i];
    }
}

bool ctl_import_parse(struct ctl_import *import, const struct ctl_args *args)
{
    if (ctl_is_given(args, CTL_SOURCE_DB) &&
        !ctl_number(args->options[CTL_SOURCE_DB], 0, INT32_MAX, &import->only_database))
        ctl_import_fail(import, CTL_USAGE, "usage", "--source-db takes the number of a database");
    parse_prefixes(import, args);
    import->prunes = ctl_is_given(args, CTL_PRUNE);
    import->is_dry_run = ctl_is_given(args, CTL_DRY_RUN);
    import->is_forced = ctl_is_given(args, CTL_FORCE);
    import->accepts_losses = import->is_confirmed = ctl_is_given(args, CTL_YES);

    if (ctl_is_given(args, CTL_KEEP_NEWER)) import->choice = CONFLICT_KEEP_NEWER;
    if (ctl_is_given(args, CTL_OVERWRITE)) import->choice = CONFLICT_OVERWRITE;
    if (ctl_is_given(args, CTL_KEEP_NEWER) && ctl_is_given(args, CTL_OVERWRITE))
        ctl_import_fail(import, CTL_USAGE, "usage", "give either --keep-newer or --overwrite");
    return import->exit == CTL_DONE;
}

bool ctl_import_selects(const struct ctl_import *import, uint64_t database)
{
    return import->only_database < 0 || (uint64_t)import->only_database == database;
}

bool ctl_import_includes(const struct ctl_import *import, uint64_t database, struct slice key)
{
    bool is_selected = false;
    for (uint32_t i = 0; i < import->prefix_count && !is_selected; i++)
        is_selected = dataset_has_prefix(key, import->prefixes[i]);
    return is_selected && ctl_import_selects(import, database) &&
           !dataset_has_prefix(key, slice_text(CTL_IMPORT_PREFIX));
}

bool ctl_import_has_prefix(const struct ctl_import *import)
{
    return import->prefixes[0].size > 0;
}

bool ctl_import_selects_all(const struct ctl_import *import)
{
    return import->only_database < 0 && !ctl_import_has_prefix(import);
}

uint64_t ctl_import_hash_prefixes(const struct ctl_import *import)
{
    uint64_t hash = hash64(import->prefixes[0].data, import->prefixes[0].size);
    for (uint32_t i = 1; i < import->prefix_count; i++)
        hash = hash64_seeded(import->prefixes[i].data, import->prefixes[i].size, hash);
    return hash;
}

uint64_t ctl_import_target(const struct ctl_import *import, uint64_t database)
{
    const bool is_moved = import->only_database >= 0 && import->target_database >= 0;
    return is_moved ? (uint64_t)import->target_database : database;
}

uint64_t ctl_import_source(const struct ctl_import *import, uint64_t database)
{
    return import->only_database >= 0 ? (uint64_t)import->only_database : database;
}

uint64_t ctl_import_state_database(const struct ctl_import *import)
{
    return ctl_import_target(import, ctl_import_source(import, 0));
}

void ctl_import_reject_selection(struct ctl_import *import)
{
    ctl_import_fail(import, CTL_REFUSED, "source",
                    "no key matches, so none was changed; check %s--source-db and --prefix (a "
                    "literal prefix, not a pattern)",
                    import->is_from_flashkv ? "the point in time, " : "");
}
