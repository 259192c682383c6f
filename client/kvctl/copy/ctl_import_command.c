/* The command line of kvctl import: the kind of source, and the options that apply to it. */
#include "client/kvctl/copy/ctl_import.h"

#include <stdlib.h>

#include "client/kvctl/backup/object_store.h"
#include "client/kvctl/copy/mirror.h"
#include "storage/base/hash.h"

/* ---- the selection --------------------------------------------------------------------------- */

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
    import->is_confirmed = ctl_is_given(args, CTL_YES);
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

/* ---- the command ----------------------------------------------------------------------------- */

bool ctl_import_connect(struct ctl_import *import)
{
    /* For RDB files and Redis servers, release 0.2 accepts --db 0 and copies all databases. */
    const bool names_database = import->target_database >= (import->is_from_flashkv ? 0 : 1);
    if (ctl_import_state_database(import) >= SPACE_DATABASES ||
        (import->only_database < 0 && names_database)) {
        ctl_import_fail(
            import, CTL_USAGE, "usage",
            import->is_export
                ? "to export one database give --source-db N; --db, or /M in the URL, sets its "
                  "number on the target, 0 to 15; omit both to export all databases"
                : "to import one database under another number give both: --source-db N, or "
                  "/N in the URL, and --db with 0 to 15; omit both to import all databases");
    }
    if (import->exit == CTL_DONE) import->exit = ctl_connect(import->ctl);
    return import->exit == CTL_DONE;
}

bool ctl_import_accepts(struct ctl_import *import, const struct ctl_args *args,
                        enum ctl_import_source source)
{
    static const char *const names[] = {"redis://HOST:PORT", "a file in RDB format",
                                        "a backup or an archive"};
    static const enum ctl_import_source owners[CTL_OPTION_COUNT] = {
        [CTL_AT] = CTL_IMPORT_BACKUP,          [CTL_REV] = CTL_IMPORT_BACKUP,
        [CTL_RESUME_TTLS] = CTL_IMPORT_BACKUP, [CTL_IDENTITY] = CTL_IMPORT_BACKUP,
        [CTL_ENDPOINT] = CTL_IMPORT_BACKUP,    [CTL_SOURCE_CLUSTER] = CTL_IMPORT_BACKUP,
        [CTL_SKIP_CORRUPT] = CTL_IMPORT_BACKUP};
    static const bool is_common[CTL_OPTION_COUNT] = {
        [CTL_SOURCE_DB] = true, [CTL_PREFIX] = true, [CTL_PRUNE] = true,
        [CTL_DRY_RUN] = true,   [CTL_FORCE] = true,  [CTL_YES] = true};
    for (enum ctl_option option = 0; option < CTL_OPTION_COUNT; option++) {
        if (!ctl_is_given(args, option) || owners[option] == source || is_common[option] ||
            (option == CTL_FOLLOW && source == CTL_IMPORT_BACKUP))
            continue;
        ctl_import_fail(import, CTL_USAGE, "usage", "%s is for %s%s, not for %s",
                        ctl_option_name(option), names[owners[option]],
                        option == CTL_FOLLOW ? " or an archive" : "", names[source]);
    }
    return import->exit == CTL_DONE;
}

static void import_any(struct ctl_import *import, const struct ctl_args *args)
{
    const char *location = args->words[0].data;
    if (strstr(location, "://") == NULL) {
        ctl_import_file(import, args);
    } else if (object_store_is_url(location)) {
        mirror_import(import, args, location, (struct slice){0});
    } else if (ctl_import_accepts(import, args, CTL_IMPORT_SERVER)) {
        ctl_import_live(import, args);
    }
}

enum ctl_exit ctl_import(struct ctl *ctl, const struct ctl_args *args)
{
    return ctl_import_run(ctl, args, import_any);
}
