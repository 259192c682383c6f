/* Turns the journal into one transaction on the target.
 *
 * The target expires keys by its own clock, possibly before their renewal arrives. A key is therefore patched only if
 * its previous expiry is safely in the future, and otherwise written whole. */
#include "client/kvctl/export/mirror.h"

#include "client/kvctl/export/patch.h"

#define EXPIRY_MARGIN_MS 1000u
#define CLOCK_ERROR_MS 250u /* of target_now_ms() */
/* Smaller corrections of the source's clock are not applied to expiry times. */
#define OFFSET_DRIFT_MS 1000u

/* ---- databases ------------------------------------------------------------------------------- */

static void forward_flushes(struct mirror *mirror)
{
    struct target *target = &mirror->target;
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        const uint64_t number = ctl_import_target(mirror->import, database);
        if ((mirror->journal.flushed >> mirror->journal.databases[database] & 1) == 0 ||
            !mirror_selects(mirror, database) || number >= target->database_count)
            continue;
        if (mirror->import->prefix.size > 0)
            target_diverge(target, "the source has flushed database %u", database);
        target_begin_flush(target);
        if (target_use(target, number))
            target_add(target, TARGET_ARGS(slice_text("FLUSHDB"), slice_text("ASYNC")));
        mirror->write_count++;
    }
}

static void forward_swaps(struct mirror *mirror)
{
    struct target *target = &mirror->target;
    const uint8_t *wanted = store_databases(mirror->dataset.store);
    uint8_t table[SPACE_DATABASES];
    memcpy(table, mirror->journal.databases, sizeof table);
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        if (table[database] == wanted[database] || !mirror_selects(mirror, database)) continue;
        uint8_t *other = memchr(table, wanted[database], sizeof table);
        mirror->write_count++;
        if (other == NULL || !mirror_selects_all(mirror)) {
            target_diverge(target, "the source has swapped database %u", database);
            return;
        }
        target_begin_flush(target);
        if (target_use(target, (uint64_t)(other - table)))
            target_add(target, TARGET_ARGS(slice_text("SWAPDB"), PATCH_NUMBER(database),
                                           PATCH_NUMBER(other - table)));
        *other = table[database];
        table[database] = wanted[database];
    }
}

/* ---- keys ------------------------------------------------------------------------------------ */

static bool try_patch(struct mirror *mirror, uint32_t stored, const struct dataset_item *item,
                      const struct journal_key *before)
{
    struct patch patch = {.target = &mirror->target,
                          .journal = &mirror->journal,
                          .key = item->key,
                          .before = *before};
    if (element_id_is_none(&before->id)) {
        if (before->is_rewritten) return false;
    } else if (item->type == KEY_STRING ||
               !dataset_collection(&mirror->dataset, stored, item, &patch.collection) ||
               !element_id_equal(&before->id, &patch.collection.metadata.id) ||
               !patch_collection(&patch)) {
        return false;
    }
    /* Even an unchanged expiry is set, because the key may have been empty for a moment. */
    if (item->expiry_ms != 0 || before->expiry_ms != 0)
        target_add_expiry(&mirror->target, item->key, item->expiry_ms);
    return true;
}

/* Forwards the changed keys, or with @is_repair only those that the target may have expired. Returns the earliest
 * expiry that a patch relies on. */
static uint64_t forward_keys(struct mirror *mirror, bool is_repair)
{
    struct ctl_import *import = mirror->import;
    const uint64_t horizon_ms = target_now_ms(&mirror->target) + EXPIRY_MARGIN_MS;
    uint64_t deadline_ms = UINT64_MAX;
    struct journal_key before;
    struct dataset_item item;
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        const uint32_t stored = store_databases(mirror->dataset.store)[database];
        struct journal_cursor cursor = journal_keys(&mirror->journal, stored);
        for (struct slice key; journal_next_key(&cursor, &key, &before);) {
            const bool may_be_gone = before.expiry_ms != 0 && before.expiry_ms <= horizon_ms;
            if (!ctl_import_includes(import, database, key) || (is_repair && !may_be_gone) ||
                !target_use(&mirror->target, ctl_import_target(import, database)))
                continue;
            const bool exists = dataset_find(&mirror->dataset, space_of_keys(stored), key, &item);
            mirror->write_count += before.is_written;
            if (exists && !may_be_gone && try_patch(mirror, stored, &item, &before)) {
                if (before.expiry_ms != 0 && before.expiry_ms < deadline_ms)
                    deadline_ms = before.expiry_ms;
            } else if (!exists || !mirror_put(mirror, database, &item)) {
                ctl_import_delete(import, ctl_bytes(key));
                import->deleted_count++;
            }
        }
    }
    return deadline_ms;
}

void mirror_forward(struct mirror *mirror)
{
    struct dataset *dataset = &mirror->dataset;
    struct target *target = &mirror->target;
    const uint64_t drift_ms = (uint64_t)store_offset(dataset->store, UINT64_MAX) -
                              (uint64_t)dataset->offset_ms;
    if (drift_ms + OFFSET_DRIFT_MS > 2 * OFFSET_DRIFT_MS)
        target_diverge(target, "the source's clock was corrected, which changes expiry times");
    forward_flushes(mirror);
    forward_swaps(mirror);
    if (mirror->journal.has_library_change) mirror_copy_libraries(mirror, true);
    const uint64_t deadline_ms = forward_keys(mirror, false);
    mirror_commit(mirror);
    if (target_now_ms(target) + CLOCK_ERROR_MS >= deadline_ms) {
        (void)forward_keys(mirror, true); /* This pass patches nothing. */
        mirror_commit(mirror);
    }
    journal_reset(&mirror->journal);
}
