/* Imports function libraries. Each is loaded separately, so one failure does not block the others. */
#include "client/kvctl/copy/ctl_import.h"

#include <stdio.h>

#include "client/kvctl/copy/guard.h"
#include "node/commands/script_cache/scripts.h"

void ctl_import_add_library(struct buf *libraries, struct slice name, struct slice code)
{
    buf_sized(libraries, name);
    buf_sized(libraries, code);
}

static bool has_library(struct slice libraries, struct slice name)
{
    for (struct reader in = reader_of(libraries); in.at != in.end; (void)reader_sized(&in)) {
        if (slice_equal(reader_sized(&in), name)) return true;
    }
    return false;
}

void ctl_import_skip_libraries(struct ctl_import *import, uint64_t count, const char *what,
                               const char *why)
{
    import->skipped_library_count += count;
    ctl_import_report_omission(import, what, why);
}

static void skip(struct ctl_import *import, struct slice name, const char *what, const char *why)
{
    char text[CTL_IMPORT_TEXT_SIZE];
    char subject[2 * CTL_IMPORT_TEXT_SIZE];
    (void)snprintf(subject, sizeof subject, "%s \"%s\"", what, ctl_import_key_text(name, text));
    ctl_import_skip_libraries(import, 1, subject, why);
}

/* ---- commands -------------------------------------------------------------------------------- */

static struct slice ledger_of(const struct ctl_import *import, char name[TARGET_NAME_SIZE])
{
    (void)snprintf(name, TARGET_NAME_SIZE, "%s:libs", import->name);
    return slice_text(name);
}

/* Executes an idempotent command. Returns the cluster's error in @error, or NULL. */
static const char *execute(struct ctl_import *import, const struct slice *args, uint32_t count,
                           char error[CTL_IMPORT_WHY_SIZE])
{
    if (import->is_dry_run) return NULL;
    const struct resp_node *reply = target_try(import->target, ctl_import_state_database(import),
                                               args, count);
    if (reply->kind != RESP_ERROR) return NULL;
    (void)snprintf(error, CTL_IMPORT_WHY_SIZE, "the cluster refuses FUNCTION %.*s: %.*s",
                   (int)args[1].size, (const char *)args[1].data, (int)reply->text.size,
                   (const char *)reply->text.data);
    return error;
}

/* Executes SADD or SREM on the set of imported libraries. Returns true if the set changed. */
static bool change_ledger(struct ctl_import *import, const char *command, struct slice name)
{
    char ledger[TARGET_NAME_SIZE];
    return !import->is_dry_run &&
           target_call(import->target, ctl_import_state_database(import),
                       TARGET_COMMAND(command, ledger_of(import, ledger), name))
                   ->integer > 0;
}

/* Returns why the library cannot be loaded, or NULL. If it fails to replace a library that was not imported, that
 * library stays out of the ledger. */
static const char *load(struct ctl_import *import, struct slice name, struct slice code,
                        char why[CTL_IMPORT_WHY_SIZE])
{
    if (code.size > SCRIPTS_TEXT_SIZE_MAX) return "its code is larger than 1 MiB; split it";
    if (code.size > import->value_size_max)
        return "its code is larger than the cluster's option max-value; raise that";
    const bool is_new = change_ledger(import, "SADD", name);
    if (execute(import, TARGET_COMMAND("FUNCTION", slice_text("LOAD"), slice_text("REPLACE"), code),
                why) == NULL)
        return NULL;
    if (is_new) (void)change_ledger(import, "SREM", name);
    return why;
}

/* Deletes the imported libraries that are in @libraries if @are_listed, and otherwise those that are not in it. */
static void delete_imported(struct ctl_import *import, struct slice libraries, bool are_listed)
{
    struct buf names = {0};
    char ledger[TARGET_NAME_SIZE];
    char why[CTL_IMPORT_WHY_SIZE];
    const struct resp_node *reply = target_call(
        import->target, ctl_import_state_database(import),
        TARGET_COMMAND("SMEMBERS", ledger_of(import, ledger)));
    for (uint32_t i = 1; i < reply->span; i++) {
        if (has_library(libraries, reply[i].text) == are_listed) buf_sized(&names, reply[i].text);
    }
    for (struct reader in = reader_of(buf_slice(&names)); in.at != in.end;) {
        const struct slice name = reader_sized(&in);
        if (!guard_may_change_library(import->target->guard, name)) continue;
        const char *error = execute(import, TARGET_COMMAND("FUNCTION", slice_text("DELETE"), name),
                                    why);
        if (error == NULL || strstr(error, "Library not found") != NULL) {
            guard_forget_library(import->target->guard, name);
            (void)change_ledger(import, "SREM", name);
        } else if (!are_listed) {
            skip(import, name, "the deletion of the function library", error);
        }
    }
    buf_close(&names);
}

/* ---- all libraries --------------------------------------------------------------------------- */

/* A user without this permission cannot have imported a library. */
static bool may_read_ledger(struct ctl_import *import)
{
    char ledger[TARGET_NAME_SIZE];
    return !target_is_denied(target_try(import->target, ctl_import_state_database(import),
                                        TARGET_COMMAND("SMEMBERS", ledger_of(import, ledger))));
}

/* With --prune, all of the cluster's libraries count as imported. */
static void adopt_all(struct ctl_import *import)
{
    struct buf names = {0};
    const struct resp_node *reply = target_call(import->target, 0,
                                                TARGET_COMMAND("FUNCTION", slice_text("LIST")));
    for (const struct resp_node *at = reply + 1; at < reply + reply->span; at += at->span)
        buf_sized(&names, ctl_redis_field(at, "library_name")->text);
    for (struct reader in = reader_of(buf_slice(&names)); in.at != in.end;)
        (void)change_ledger(import, "SADD", reader_sized(&in));
    buf_close(&names);
}

/* Libraries that fail to load are added to @failed, or reported if that is NULL. */
static void load_all(struct ctl_import *import, struct slice libraries, struct buf *failed)
{
    char text[CTL_IMPORT_WHY_SIZE];
    for (struct reader in = reader_of(libraries);
         in.at != in.end && ctl_import_is_running(import);) {
        const struct slice name = reader_sized(&in);
        const struct slice code = reader_sized(&in);
        if (!guard_may_change_library(import->target->guard, name)) continue;
        const char *why = load(import, name, code, text);
        if (why == NULL) {
            import->library_count++;
        } else if (failed != NULL) {
            ctl_import_add_library(failed, name, code);
        } else {
            skip(import, name, "the function library", why);
        }
    }
}

/* A function that has moved between two libraries conflicts with the old version of the other library. A failed library
 * is therefore retried after all others. Its own old version is deleted first, so that it cannot be mistaken for the
 * current one. */
void ctl_import_libraries(struct ctl_import *import, struct slice libraries)
{
    struct buf failed = {0};
    import->library_count = 0;
    import->skipped_library_count = 0;
    const bool prunes = import->prunes && ctl_import_selects_all(import);
    import->has_libraries |= libraries.size > 0 || prunes ||
                             (import->is_resumed && may_read_ledger(import));
    /* The marker comes first, because only a run that finds it looks at the ledger. */
    if (!import->has_libraries || ctl_import_has_prefix(import) ||
        !target_commit(import->target, NULL))
        return;
    (void)guard_read_libraries(import->target->guard, &libraries, false); /* Each write asks. */
    guard_announce_definitions(import->target->guard, FINGERPRINT_LIBRARIES);
    if (prunes) adopt_all(import);
    delete_imported(import, libraries, false);
    load_all(import, libraries, &failed);
    if (failed.size > 0) delete_imported(import, buf_slice(&failed), true);
    load_all(import, buf_slice(&failed), NULL);
    (void)guard_read_libraries(import->target->guard, &libraries, false);
    guard_record_definitions(import->target->guard, FINGERPRINT_LIBRARIES);
    (void)target_commit(import->target, NULL); /* That stores their fingerprints. */
    buf_close(&failed);
}

void ctl_import_finish(struct ctl_import *import)
{
    char ledger[TARGET_NAME_SIZE];
    if (target_use(import->target, ctl_import_state_database(import)))
        target_delete(import->target, ledger_of(import, ledger));
    target_finish(import->target, false);
}
