#include "client/kvctl/undo/undo_conflicts.h"

#include <inttypes.h>

#include "client/kvctl/undo/undo_find.h"

bool undo_conflicts_includes(const struct undo_key *key)
{
    return key->is_changed && !key->is_undone &&
           (key->state == UNDO_DIFFERENT || key->state == UNDO_WRITTEN);
}

bool undo_conflicts_has_loser(const struct undo_key *key)
{
    return undo_conflicts_includes(key) || key->has_excluded_data;
}

bool undo_conflicts_loses_newer(const struct undo *undo, const struct undo_key *key)
{
    return conflict_may_write(undo->import->choice, key->is_changed);
}

bool undo_conflicts_is_filtered(const struct undo *undo, const struct undo_key *key)
{
    return key->has_excluded_data && undo->save_prefix.size == 0;
}

static bool loses_old_values(const struct undo *undo)
{
    return undo->import->choice != CONFLICT_OVERWRITE && undo->save_prefix.size == 0;
}

/* A swap has moved the old value of a key to the same name in another database. */
static bool has_swapped_conflict(const struct undo *undo, struct slice name)
{
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        const struct undo_key *other = undo_plan_find(undo, database, name);
        if (other != NULL && undo_conflicts_includes(other) && !other->is_new) return true;
    }
    return false;
}

enum undo_action undo_conflicts_action(const struct undo *undo, const struct undo_walk *walk)
{
    const struct undo_key *key = walk->key;
    const enum undo_action write = key->is_new ? UNDO_DELETES : UNDO_RESTORES;
    if (key->state == UNDO_WRITTEN) return write;
    if (key->state != UNDO_DIFFERENT || (key->is_changed && key->is_undone)) return UNDO_LEAVES;
    if (undo_conflicts_is_filtered(undo, key)) return UNDO_KEEPS;
    if (!conflict_may_write(undo->import->choice, key->is_changed)) return UNDO_KEEPS;
    if (key->is_changed) return write;
    const bool is_held = key->is_held ||
                         (key->exists && loses_old_values(undo) && undo_find_is_swap(undo) &&
                          has_swapped_conflict(undo, walk->name));
    return is_held ? UNDO_KEEPS : write;
}

/* The old contents of the kept keys. */
struct losses {
    struct keydir *hashes; /* The revision is 1 if the mistake removed something from such a key. */
    bool has_removal;
};

static void add_loss(struct losses *losses, const struct undo_key *key)
{
    const struct slice hash = slice_of(&key->old_hash, sizeof key->old_hash);
    const bool is_removal = (key->flow & TXN_REMOVES) != 0;
    if (is_removal || keydir_find(losses->hashes, hash) == NULL)
        undo_set_add(losses->hashes, hash, is_removal);
    losses->has_removal |= is_removal;
}

/* Whether @key may have a part of those contents, as after LMOVE, or all of them, as after RENAME or COPY. */
static bool may_have_copy(const struct losses *losses, const struct undo_key *key)
{
    const struct keydir_entry *equal = keydir_find(losses->hashes,
                                                   slice_of(&key->new_hash, sizeof key->new_hash));
    if (losses->has_removal && (key->flow & TXN_ADDS) != 0) return true;
    return equal != NULL && (equal->revision != 0 || key->is_new || key->is_distinctive);
}

/* A held key loses its own old value, which may hold back another. */
static void hold_copies(struct undo *undo)
{
    struct losses losses = {.hashes = keydir_create(undo->run.start_ms)};
    for (bool has_held = true; has_held;) {
        has_held = false;
        for (struct undo_walk walk = {0}; undo_plan_next(undo, &walk);) {
            if (!walk.key->is_new && undo_conflicts_action(undo, &walk) == UNDO_KEEPS)
                add_loss(&losses, walk.key);
        }
        for (struct undo_walk walk = {0}; undo_plan_next(undo, &walk);) {
            struct undo_key *key = walk.key;
            if (key->state != UNDO_DIFFERENT || key->is_changed || key->is_held || !key->exists)
                continue;
            key->is_held = may_have_copy(&losses, key);
            has_held |= key->is_held;
        }
    }
    keydir_destroy(losses.hashes);
}

/* A key may have its old value again by chance, such as a balance. Reversing only the other keys of its transaction
 * would then break their invariant. */
static void include_reverted_keys(struct undo *undo)
{
    bool has_work = false;
    for (struct undo_walk walk = {0}; !has_work && undo_plan_next(undo, &walk);)
        has_work = undo_conflicts_action(undo, &walk) != UNDO_LEAVES;
    for (struct undo_walk walk = {0}; has_work && undo_plan_next(undo, &walk);) {
        struct undo_key *key = walk.key;
        if (key->state == UNDO_SAME && key->is_changed && !key->is_undone)
            key->state = UNDO_DIFFERENT;
    }
}

void undo_conflicts_update(struct undo *undo)
{
    const bool is_flush = undo_find_is_flush(undo);
    if (!undo->has_new_conflicts) return;
    undo->has_new_conflicts = false;
    if (!undo->is_writing && !is_flush && !undo_compares_states(undo)) include_reverted_keys(undo);
    if (undo->has_values && loses_old_values(undo) && !undo_find_is_swap(undo)) hold_copies(undo);

    if (undo->import->choice == CONFLICT_KEEP_NEWER || is_flush || undo->has_written) return;
    for (struct undo_walk walk = {0}; !undo->is_rejected && undo_plan_next(undo, &walk);)
        undo->is_rejected = undo_conflicts_is_filtered(undo, walk.key) ||
                            conflict_is_unresolved(undo->import->choice,
                                                   undo_conflicts_includes(walk.key));
}

/* ---- losing values --------------------------------------------------------------------------- */

bool undo_conflicts_saves(const struct undo *undo, const struct undo_key *key)
{
    return undo->save_prefix.size > 0 && undo_conflicts_has_loser(key) && !key->is_saved &&
           key->state != UNDO_WRITTEN && (undo_conflicts_loses_newer(undo, key) || !key->is_new);
}

struct slice undo_conflicts_saved_name(struct undo *undo, struct slice name)
{
    char text[CTL_IMPORT_TEXT_SIZE];
    undo->name.size = 0;
    buf_append(&undo->name, undo->save_prefix.data, undo->save_prefix.size);
    buf_append(&undo->name, name.data, name.size);
    const char *why = target_key_error(0, buf_slice(&undo->name));
    if (why != NULL)
        ctl_import_fail(undo->import, CTL_REFUSED, "conflict",
                        "cannot save a value as \"%s\": %s; give --save-conflicts another prefix",
                        ctl_import_key_text(buf_slice(&undo->name), text), why);
    return buf_slice(&undo->name);
}

void undo_conflicts_reject_name(struct undo *undo, uint32_t database, struct slice saved_name)
{
    char text[CTL_IMPORT_TEXT_SIZE];
    ctl_import_fail(
        undo->import, CTL_REFUSED, "conflict",
        "cannot save a value as \"%s\" in database %u, because that key is in use; give "
        "--save-conflicts another prefix",
        ctl_import_key_text(saved_name, text), database);
}

void undo_conflicts_require_choice(struct undo *undo)
{
    const struct undo_totals totals = undo_report_count(undo);
    const uint64_t count = totals.conflict_count;
    if (totals.filtered_count > 0 && undo->is_rejected) {
        ctl_import_fail(undo->import, CTL_REFUSED, "conflict",
                        "nothing was changed: %" PRIu64
                        " %s may have the only copy of data from keys "
                        "that --prefix or --db excludes; select those too, or add --save-conflicts "
                        "PREFIX to save the data, or --keep-newer to leave it in place",
                        totals.filtered_count, totals.filtered_count == 1 ? "key" : "keys");
        return;
    }
    if (!conflict_is_unresolved(undo->import->choice, count)) return;
    if (undo->kind == UNDO_KEY && undo->undo_start_ms != 0)
        ctl_note(
            undo->import->ctl, &undo->import->progress,
            "to reverse this undo despite its conflicts, give its commit to kvctl undo commit");
    (void)fflush(stdout); /* The list comes first. ctl_flush() reports a failure. */
    ctl_import_fail(undo->import, CTL_REFUSED, "conflict",
                    "%s: %" PRIu64 " %s changed again after the mistake; add --keep-newer to leave "
                    "%s, or --overwrite to restore %s too%s",
                    undo->is_rejected ? "nothing was changed" : "the undo is incomplete", count,
                    count == 1 ? "key has" : "keys have", count == 1 ? "it" : "them",
                    count == 1 ? "it" : "them",
                    undo->save_prefix.size > 0
                        ? ""
                        : ", and --save-conflicts PREFIX to keep the losing values");
}
