/* Imports function libraries. Each is loaded separately, so one failure does not block the others. */
#include "client/kvctl/copy/ctl_import.h"

#include <stdio.h>

#include "node/scripting/scripts.h"
#include "storage/base/hash.h"

#define ATTEMPTS_MAX 5u /* of a command whose outcome is unknown */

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
    const uint64_t hash = hash64(what, strlen(what));
    if (import->exit != CTL_DONE) return;
    import->skipped_library_count += count;
    for (uint64_t at = 0; at < import->reported_libraries.size; at += sizeof hash) {
        if (get_u64(import->reported_libraries.data + at) == hash) return;
    }
    buf_u64(&import->reported_libraries, hash);
    ctl_progress_end(&import->progress);
    (void)ctl_complain(import->ctl, CTL_REFUSED, "skipped", "not imported: %s: %s", what, why);
}

static void skip(struct ctl_import *import, struct slice name, const char *what, const char *why)
{
    char text[CTL_IMPORT_TEXT_SIZE];
    char subject[2 * CTL_IMPORT_TEXT_SIZE];
    (void)snprintf(subject, sizeof subject, "%s \"%s\"", what, ctl_import_key_text(name, text));
    ctl_import_skip_libraries(import, 1, subject, why);
}

/* ---- commands -------------------------------------------------------------------------------- */

/* Executes an idempotent command. Returns the cluster's error until the next command, or NULL. */
static const char *execute(struct ctl_import *import, const struct kv_bytes *args, size_t count)
{
    const struct kv_reply *reply = NULL;
    enum kv_err err = KV_ERR_UNKNOWN;
    if (!ctl_import_flush(import)) return NULL;
    for (uint32_t i = 0; i < ATTEMPTS_MAX && err == KV_ERR_UNKNOWN; i++)
        err = kv_command(import->place->kv, KV_NOT_ONCE, args, count, &reply);
    if (err == KV_ERR_FAILED) return kv_message(import->place->kv);
    (void)ctl_import_check(import, err); /* A failure is sticky. */
    return NULL;
}

/* Executes SADD or SREM on the set of imported libraries. Returns true if the set changed. */
static bool change_ledger(struct ctl_import *import, const char *command, struct slice name)
{
    const struct kv_bytes args[] = {kv_text(command), kv_text(import->library_ledger),
                                    ctl_bytes(name)};
    return ctl_import_call(import, KV_WRITE, args, 3)->integer > 0;
}

/* Returns why the library cannot be loaded, or NULL. If it fails to replace a library that was not imported, that
 * library stays out of the ledger. */
static const char *load(struct ctl_import *import, struct slice name, struct slice code,
                        char why[CTL_IMPORT_WHY_SIZE])
{
    const struct kv_bytes args[] = {kv_text("FUNCTION"), kv_text("LOAD"), kv_text("REPLACE"),
                                    ctl_bytes(code)};
    if (code.size > SCRIPTS_TEXT_SIZE_MAX) return "its code is larger than 1 MiB; split it";
    if (code.size > import->value_size_max)
        return "its code is larger than the cluster's option max-value; raise that";
    const bool is_new = change_ledger(import, "SADD", name);
    const char *error = execute(import, args, 4);
    if (error == NULL) return NULL;
    (void)snprintf(why, CTL_IMPORT_WHY_SIZE, "the cluster refuses FUNCTION LOAD: %s", error);
    if (is_new) (void)change_ledger(import, "SREM", name);
    return why;
}

/* Deletes the imported libraries that are in @libraries if @are_listed, and otherwise those that are not in it. */
static void delete_imported(struct ctl_import *import, struct slice libraries, bool are_listed)
{
    struct buf names = {0};
    const struct kv_bytes members[] = {kv_text("SMEMBERS"), kv_text(import->library_ledger)};
    const struct kv_reply *reply = ctl_import_call(import, KV_READ, members, 2);
    for (size_t i = 0; i < reply->count; i++) {
        const struct slice name = slice_of(reply->items[i].data, reply->items[i].size);
        if (has_library(libraries, name) == are_listed) buf_sized(&names, name);
    }
    for (struct reader in = reader_of(buf_slice(&names)); in.at != in.end;) {
        const struct slice name = reader_sized(&in);
        const struct kv_bytes args[] = {kv_text("FUNCTION"), kv_text("DELETE"), ctl_bytes(name)};
        const char *error = execute(import, args, 3);
        if (error == NULL || strstr(error, "Library not found") != NULL) {
            (void)change_ledger(import, "SREM", name);
        } else if (!are_listed) {
            skip(import, name, "the deletion of the function library", error);
        }
    }
    buf_close(&names);
}

/* ---- all libraries --------------------------------------------------------------------------- */

/* Libraries that fail to load are added to @failed, or reported if that is NULL. */
static void load_all(struct ctl_import *import, struct slice libraries, struct buf *failed)
{
    char text[CTL_IMPORT_WHY_SIZE];
    for (struct reader in = reader_of(libraries);
         in.at != in.end && ctl_import_is_running(import);) {
        const struct slice name = reader_sized(&in);
        const struct slice code = reader_sized(&in);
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
    if ((import->bookmark.databases & CTL_BOOKMARK_LIBRARIES) == 0) {
        if (libraries.size == 0) return;
        import->bookmark.databases |= CTL_BOOKMARK_LIBRARIES;
        ctl_import_save(import);
    }
    if (!ctl_import_use(import, ctl_import_state_database(import))) return;
    delete_imported(import, libraries, false);
    load_all(import, libraries, &failed);
    if (failed.size > 0) delete_imported(import, buf_slice(&failed), true);
    load_all(import, buf_slice(&failed), NULL);
    buf_close(&failed);
}
