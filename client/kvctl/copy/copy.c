#include "client/kvctl/copy/copy.h"

#include <inttypes.h>

/* Only the expiry of a key is changed if it lasts this much longer. */
#define EXPIRY_MARGIN_MS 10000u
#define FIELD_COUNT_MAX 20000u
#define PROBE_COUNT_MAX 1000u

/* ---- passes ---------------------------------------------------------------------------------- */

static void skip(struct copy *copy, uint64_t database, struct slice key, const char *why)
{
    struct ctl_import *import = copy->target->import;
    if (copy->target->guard->is_rehearsal) return;
    ctl_import_skip(import, ctl_import_source(import, database), key, why);
    if (copy->needs_all)
        ctl_import_fail(import, CTL_REFUSED, "skipped",
                        "--follow cannot continue without that key");
}

void copy_visit(struct copy *copy, const struct verifier_key *key)
{
    const char *why = target_key_error(key->database, key->key);
    copy->key_count++;
    if (why != NULL && copy->is_writing) skip(copy, key->database, key->key, why);
    if (why != NULL || !target_use(copy->target, key->database)) return;
    if (copy->reads_target) {
        verifier_add(&copy->verifier, key);
    } else {
        copy->visit(copy, key);
    }
}

static void visit_read_key(void *context, const struct verifier_key *key)
{
    struct copy *copy = context;
    if (target_use(copy->target, key->database)) copy->visit(copy, key);
}

static void run_pass(struct copy *copy, const char *activity, bool reads_target,
                     void (*visit)(struct copy *copy, const struct verifier_key *key))
{
    copy->verifier.target = copy->target;
    copy->verifier.visit = visit_read_key;
    copy->verifier.context = copy;
    copy->visit = visit;
    copy->reads_target = reads_target;
    copy->key_count = copy->position = 0;
    copy->walk(copy, activity);
    verifier_flush(&copy->verifier);
}

/* Iterates over the selected keys that only the target has. */
static bool next_extra(struct copy *copy, struct target_scan *scan, struct verifier_key *key)
{
    while (target_scan_next(scan)) {
        *key = (struct verifier_key){.database = scan->database, .key = scan->key};
        if (!copy->has(copy, scan->database, scan->key)) return true;
    }
    return false;
}

/* ---- room ------------------------------------------------------------------------------------ */

static void measure(struct copy *copy, const struct verifier_key *key)
{
    struct rdb_entry entry;
    if (copy->load(copy, key, &entry)) room_add(&copy->room, key->database, &entry);
}

static void measure_change(struct copy *copy, const struct verifier_key *key)
{
    struct rdb_entry entry;
    struct ctl_digest source;
    const bool exists = copy->load(copy, key, &entry);
    if (!exists && !copy->prunes) return;
    room_add_change(&copy->room, &copy->verifier, key, exists ? &entry : NULL);
    if (!verifier_exists(key) || copy->has_shrinking) return;
    (void)verifier_match(&copy->verifier, key, exists ? &entry : NULL, &source);
    copy->has_shrinking = source.size < key->copy.size;
}

static void measure_deletion(struct copy *copy, const struct verifier_key *key)
{
    room_add_change(&copy->room, &copy->verifier, key, NULL);
}

/* The target's keys are read only if the source would not fit next to them. */
bool copy_check_room(struct copy *copy)
{
    struct verifier_key key;
    copy_close(copy);
    room_init(&copy->room, copy->target);
    copy->target->deletes_first = copy->is_exclusive;
    copy->has_shrinking = false;
    run_pass(copy, "measuring", false, measure);
    if (copy->needs_key && copy->key_count == 0 && target_is_ok(copy->target))
        ctl_import_reject_selection(copy->target->import);
    if (room_judge(&copy->room) != ROOM_FITS) {
        const bool overflows = copy->room.overflows; /* The next pass measures only the growth. */
        room_reset(&copy->room);
        copy->room.overflows = overflows;
        copy->skips_equal = true;
        copy->verifier.model = &copy->room.model;
        run_pass(copy, "comparing sizes", true, measure_change);
        copy->visit = measure_deletion;
        for (struct target_scan scan = {.target = copy->target};
             copy->prunes && next_extra(copy, &scan, &key);)
            verifier_add(&copy->verifier, &key);
        verifier_flush(&copy->verifier);
        copy->verifier.model = NULL;
    }
    return room_check(&copy->room, true);
}

void copy_close(struct copy *copy)
{
    room_close(&copy->room);
}

/* ---- writing --------------------------------------------------------------------------------- */

void copy_put(struct copy *copy, uint64_t database, const struct rdb_entry *entry)
{
    const char *why = target_key_error(database, entry->key);
    if (why == NULL) why = target_put(copy->target, entry);
    if (why != NULL) skip(copy, database, entry->key, why);
}

/* The target may expire a key before its new expiry time arrives. */
static void commit_expiries(struct copy *copy)
{
    if (copy->deadline_ms == 0) return;
    if (target_commit(copy->target, NULL) && target_now_ms(copy->target) >= copy->deadline_ms)
        target_diverge(copy->target, "keys may have expired before their TTLs were extended");
    copy->deadline_ms = 0;
}

/* Returns false if the key must be written whole, because more than expiry times differ or one of them is near. */
static bool update_expiries(struct copy *copy, const struct verifier_key *key,
                            const struct rdb_entry *entry, const struct ctl_digest *source)
{
    struct target *target = copy->target;
    const uint64_t due_ms = ctl_digest_due_ms(&key->copy);
    struct rdb_reader reader;
    if (target->is_pipelined) return false; /* Its user may lack the commands below. */
    /* The fields must fit in one batch, because the guard's reads would overwrite the reader's buffers. */
    if (source->field_due_ms != 0 && source->count > FIELD_COUNT_MAX) return false;
    if (!verifier_exists(key) || source->content != key->copy.content ||
        source->counters != key->copy.counters || !ctl_digest_same_records(source, &key->copy) ||
        due_ms < target_now_ms(target) + EXPIRY_MARGIN_MS)
        return false;
    if (copy->deadline_ms == 0 || due_ms < copy->deadline_ms) copy->deadline_ms = due_ms;
    const struct fingerprint print = guard_fingerprint(target->guard, entry);
    guard_announce(target->guard, GUARD_REPLACE, key->key, print);
    target_add_expiry(target, key->key, entry->expiry_ms);
    rdb_read_begin(&reader, &entry->value, &target->import->room);
    for (struct element field; source->field_due_ms != 0 && ctl_import_next(&reader, &field);) {
        if (field.expiry_ms != 0) target_add_field_expiry(target, key->key, &field);
    }
    target->import->copied_count++;
    return true;
}

/* A database that has lost all of the source's keys is being restored again, which overrides no client. */
static bool stays_deleted(struct copy *copy, const struct verifier_key *key,
                          const struct rdb_entry *entry)
{
    struct guard *guard = copy->target->guard;
    return (copy->surviving >> key->database & 1) != 0 && !verifier_exists(key) &&
           copy->position < guard->written_count && !guard_may_recreate(guard, key, entry);
}

static void write_key(struct copy *copy, const struct verifier_key *key)
{
    struct ctl_import *import = copy->target->import;
    struct rdb_entry entry;
    struct ctl_digest source;
    if (!copy->load(copy, key, &entry)) {
        import->expired_count += copy->target->is_bulk;
        if (copy->prunes && (!copy->reads_target || verifier_exists(key)))
            target_delete(copy->target, key->key);
    } else if (copy->reads_target &&
               verifier_match(&copy->verifier, key, &entry, &source) == CTL_MATCH_EQUAL) {
        guard_adopt(copy->target->guard, key);
        import->same_count += copy->target->is_bulk;
    } else if (!copy->reads_target || (!stays_deleted(copy, key, &entry) &&
                                       !update_expiries(copy, key, &entry, &source))) {
        if (entry.value.body.size > TARGET_PIECE_SIZE) commit_expiries(copy);
        copy_put(copy, key->database, &entry);
    }
    copy->position++;
    if (copy->room.evicting == 0) guard_note_progress(copy->target->guard, copy->position);
    if (key->is_last) commit_expiries(copy);
    target_commit_if_full(copy->target);
}

static void write_if_smaller(struct copy *copy, const struct verifier_key *key)
{
    struct rdb_entry entry;
    struct ctl_digest source;
    if (!verifier_exists(key)) return;
    if (copy->load(copy, key, &entry)) {
        (void)verifier_match(&copy->verifier, key, &entry, &source);
        /* The next pass reports a value that cannot be written. */
        if (source.size < key->copy.size) (void)target_put(copy->target, &entry);
    } else if (copy->prunes) {
        target_delete(copy->target, key->key);
    }
    target_commit_if_full(copy->target);
}

/* What frees memory comes first, so the target never needs more than it does before or after the copy. */
void copy_keys(struct copy *copy)
{
    struct target *target = copy->target;
    struct verifier_key key;
    target->is_bulk = true;
    for (struct target_scan scan = {.target = target};
         copy->prunes && next_extra(copy, &scan, &key);) {
        if (target_use(target, key.database)) target_delete(target, key.key);
        target->import->deleted_count++;
        target_commit_if_full(target);
    }
    if (target->batch.count > 0) (void)target_commit(target, NULL); /* A failure is sticky. */
    if (copy->has_shrinking && !target->import->is_dry_run) {
        run_pass(copy, "freeing space", true, write_if_smaller);
        (void)target_commit(target, NULL);
    }
    copy->is_writing = true;
    run_pass(copy, target->guard->is_rehearsal ? "comparing" : "copying", copy->skips_equal,
             write_key);
    copy->is_writing = target->is_bulk = false;
}

static void rehearse(void *context)
{
    struct copy *copy = context;
    const bool skips_equal = copy->skips_equal;
    copy->skips_equal = true;
    copy_keys(copy);
    copy->skips_equal = skips_equal;
}

static void find_survivor(struct copy *copy, const struct verifier_key *key)
{
    copy->surviving |= (uint32_t)verifier_exists(key) << key->database;
}

bool copy_rehearse(struct copy *copy, const char *doubt)
{
    if (copy->target->guard->written_count > 0) run_pass(copy, "comparing", true, find_survivor);
    copy->skips_equal |= copy->surviving != 0;
    return guard_rehearse(copy->target->guard, rehearse, copy, doubt);
}

const char *copy_doubt(const struct copy *copy)
{
    return copy->prunes && copy->key_count == 0 ? "is empty" : NULL;
}

void copy_update(struct copy *copy)
{
    run_pass(copy, "updating", true, write_key);
}

/* ---- verification ---------------------------------------------------------------------------- */

/* Compares @key with @entry, and reads it again while the difference may be a replica's lag. */
static bool differs(struct copy *copy, struct verifier_key key, const struct rdb_entry *entry,
                    int64_t *since_ms)
{
    while (verifier_match(&copy->verifier, &key, entry, NULL) == CTL_MATCH_DIFFERENT) {
        if (verifier_is_rounded_copy(&copy->verifier, &key, entry)) break;
        if (copy->difference_count > 0 || !target_await_replica(copy->target, since_ms) ||
            !verifier_read(&copy->verifier, &key, 1))
            return true;
    }
    return false;
}

/* The key's transaction succeeded, so either the commands for this value are wrong, or another client has changed the
 * key since. To find out, the value is written under a name that no client uses. */
static bool is_written_correctly(struct copy *copy, const struct verifier_key *key,
                                 const struct rdb_entry *entry)
{
    char name[TARGET_NAME_SIZE];
    struct target *target = copy->target;
    struct ctl_import *import = target->import;
    const uint64_t totals[] = {import->copied_count, import->copied_size};
    if (++copy->probe_count > PROBE_COUNT_MAX) return copy->difference_count == 0;
    struct verifier_key probe = {.database = key->database,
                                 .key = target_name_temporary(target, key->key, name),
                                 .size = key->size};
    struct rdb_entry renamed = *entry;
    renamed.key = probe.key;
    (void)target_put(target, &renamed); /* The caller has checked the value. */
    import->copied_count = totals[0];
    import->copied_size = totals[1];
    if (!target_commit(target, NULL) || !verifier_read(&copy->verifier, &probe, 1)) return true;
    target_delete(target, probe.key);
    return !differs(copy, probe, entry, &(int64_t){0});
}

static void verify_key(struct copy *copy, const struct verifier_key *key)
{
    struct ctl_import *import = copy->target->import;
    struct rdb_entry entry;
    const bool exists = copy->load(copy, key, &entry);
    if (guard_keeps(copy->target->guard, key->database, key->key)) return;
    if (copy->target->is_unreadable || (!exists && !copy->is_exclusive)) return;
    if (!differs(copy, *key, exists ? &entry : NULL, &copy->stale_ms)) {
        guard_adopt(copy->target->guard, key);
        import->verified_count++;
    } else if (exists && import->skipped_count > 0 &&
               target_value_error(copy->target, &entry) != NULL) {
        return; /* It was reported as skipped. */
    } else if (!copy->is_exclusive && !verifier_exists(key) &&
               room_count_evicted(&copy->room, key->database)) {
        return;
    } else if (!copy->is_exclusive && is_written_correctly(copy, key, &entry)) {
        import->changed_count++;
    } else {
        verifier_report(import, key, ++copy->difference_count);
    }
}

void copy_verify(struct copy *copy, const char *advice)
{
    struct ctl_import *import = copy->target->import;
    struct verifier_key key;
    if (import->is_dry_run) return;
    if (copy->room.evicting == 0) guard_note_progress(copy->target->guard, UINT64_MAX);
    import->verified_count = 0;
    run_pass(copy, "verifying", true, verify_key);
    for (struct target_scan scan = {.target = copy->target};
         copy->is_exclusive && next_extra(copy, &scan, &key);)
        verifier_report(import, &key, ++copy->difference_count);
    if (copy->target->batch.count > 0) (void)target_commit(copy->target, NULL);
    if (copy->target->is_unreadable)
        ctl_note(import->ctl, &import->progress,
                 "warning: the keys were written but not verified, because the user may not read "
                 "them; that needs +@read");
    if (import->changed_count > 0)
        ctl_note(import->ctl, &import->progress,
                 "other clients have changed or deleted %" PRIu64
                 " keys since they were copied; these changes stay",
                 import->changed_count);
    if (copy->difference_count > 0)
        ctl_import_fail(import, CTL_REFUSED, "differs",
                        "keys that differ on the target: %" PRIu64 "; %s", copy->difference_count,
                        advice);
    if (!copy->is_exclusive) room_require_confirmed(&copy->room);
}
