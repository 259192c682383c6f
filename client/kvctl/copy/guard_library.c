/* The conflict rule for function libraries. They have no revisions, so one without a fingerprint counts as newer. */
#include "client/kvctl/copy/guard.h"

#include "storage/base/hash.h"

static bool has_code(struct slice libraries, struct slice code)
{
    for (struct reader in = reader_of(libraries); in.at != in.end;) {
        (void)reader_sized(&in); /* The code contains the name. */
        if (slice_equal(reader_sized(&in), code)) return true;
    }
    return false;
}

uint64_t guard_read_libraries(struct guard *guard, const struct slice *source, bool prunes)
{
    struct ctl_import *import = guard->target->import;
    uint64_t conflict_count = 0;
    fingerprint_close(&guard->newer_libraries);
    if (ctl_import_has_prefix(import)) return 0;
    const struct resp_node *list = target_try(
        guard->target, ctl_import_state_database(import),
        TARGET_COMMAND("FUNCTION", slice_text("LIST"), slice_text("WITHCODE")));
    if (list->kind != RESP_ARRAY) return 0;

    /* Only the fingerprints of libraries that still exist are carried over. */
    struct fingerprint_table known = {0};
    known.spaces[FINGERPRINT_LIBRARIES] = guard->prints.spaces[FINGERPRINT_LIBRARIES];
    guard->prints.spaces[FINGERPRINT_LIBRARIES] = NULL;

    for (const struct resp_node *at = list + 1; at < list + list->span; at += at->span) {
        const struct slice name = ctl_redis_field(at, "library_name")->text;
        const struct slice code = ctl_redis_field(at, "library_code")->text;
        const struct fingerprint_id id = fingerprint_id_of(FINGERPRINT_LIBRARIES, name);
        const struct fingerprint print = {.stable = hash64(code.data, code.size)};
        if (source == NULL || has_code(*source, code) ||
            fingerprint_get(&known, id).stable == print.stable) {
            guard_remember(guard, id, print);
            continue;
        }
        fingerprint_set(&guard->newer_libraries, id, print);
        conflict_count += prunes && !guard_may_change_library(guard, name);
    }
    fingerprint_close(&known);
    return conflict_count;
}

bool guard_may_change_library(struct guard *guard, struct slice name)
{
    const struct fingerprint_id id = fingerprint_id_of(FINGERPRINT_LIBRARIES, name);
    return fingerprint_get(&guard->newer_libraries, id).stable == FINGERPRINT_ABSENT ||
           guard_may_overwrite(guard, FINGERPRINT_LIBRARIES, name);
}
