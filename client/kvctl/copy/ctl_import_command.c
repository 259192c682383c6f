/* The command line of kvctl import: the kind of source, and the options that apply to it. */
#include "client/kvctl/copy/ctl_import.h"

#include "client/kvctl/backup/object_store.h"
#include "client/kvctl/copy/mirror.h"
#include "client/kvctl/ctl_encryption.h"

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
    if (import->exit == CTL_DONE && !import->is_export && import->ctl->plaintext_warning != NULL &&
        ctl_encryption_is_off(import->ctl))
        ctl_encryption_warn(import->ctl);
    return import->exit == CTL_DONE;
}

bool ctl_import_accepts(struct ctl_import *import, const struct ctl_args *args,
                        enum ctl_import_source source)
{
    static const char *const names[] = {"redis://HOST:PORT", "a file in RDB format",
                                        "a backup or an archive"};
    static const enum ctl_import_source owners[CTL_OPTION_COUNT] = {
        [CTL_AT] = CTL_IMPORT_BACKUP,           [CTL_REV] = CTL_IMPORT_BACKUP,
        [CTL_RESUME_TTLS] = CTL_IMPORT_BACKUP,  [CTL_IDENTITY] = CTL_IMPORT_BACKUP,
        [CTL_ENDPOINT] = CTL_IMPORT_BACKUP,     [CTL_SOURCE_CLUSTER] = CTL_IMPORT_BACKUP,
        [CTL_SKIP_CORRUPT] = CTL_IMPORT_BACKUP, [CTL_PLAINTEXT] = CTL_IMPORT_BACKUP};
    static const bool is_common[CTL_OPTION_COUNT] = {
        [CTL_SOURCE_DB] = true, [CTL_PREFIX] = true,    [CTL_PRUNE] = true,
        [CTL_DRY_RUN] = true,   [CTL_FORCE] = true,     [CTL_YES] = true,
        [CTL_OVERWRITE] = true, [CTL_KEEP_NEWER] = true};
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
    if (ctl_is_given(args, CTL_IDENTITY))
        ctl_encryption_prepare_warning(
            ctl, args, "this cluster stores plaintext: see docs/operating/encryption.md");
    return ctl_import_run(ctl, args, import_any);
}
