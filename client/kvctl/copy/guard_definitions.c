/* The conflict rule for search indexes, and the receipt that describes them and the function libraries.
 *
 * Definitions have no revisions, and fingerprints end with the copy. A later run therefore takes the target's
 * libraries, or its indexes, for kvctl's own only if they still have the digest in that receipt. */
#include "client/kvctl/copy/guard.h"

#include "client/kvctl/copy/target_index.h"

#define CHANGING RECEIPT_NUMBER_MASK /* No pair of digests has this value. */

/* ---- search indexes -------------------------------------------------------------------------- */

static struct fingerprint_id id_of(const struct index_definition *index)
{
    struct fingerprint_id id = fingerprint_id_of(FINGERPRINT_INDEXES, index->name);
    id.hash += index->database;
    return id;
}

void guard_adopt_index(struct guard *guard, const struct index_definition *index)
{
    guard_remember(guard, id_of(index),
                   (struct fingerprint){.stable = target_index_digest(guard->target, index)});
}

void guard_forget_index(struct guard *guard, const struct index_definition *index)
{
    guard_remember(guard, id_of(index), (struct fingerprint){0});
}

bool guard_may_change_index(struct guard *guard, const struct index_definition *index)
{
    return fingerprint_get(&guard->prints, id_of(index)).stable ==
               target_index_digest(guard->target, index) ||
           guard_may_overwrite_id(guard, id_of(index), index->name);
}

/* Other copies replace only the indexes that the same run has created. */
static void adopt_indexes(struct guard *guard)
{
    struct buf present = {0};
    struct index_definition index;
    if (!guard->is_exclusive && !guard->target->import->prunes) return;
    (void)target_index_list_selected(guard->target, &present);
    for (struct reader in = reader_of(buf_slice(&present)); index_list_next(&in, &index);)
        guard_adopt_index(guard, &index);
    buf_close(&present);
}

/* ---- all definitions ------------------------------------------------------------------------- */

static void adopt_libraries(struct guard *guard)
{
    (void)guard_read_libraries(guard, NULL, false); /* None is a conflict. */
}

void guard_adopt_definitions(struct guard *guard)
{
    adopt_libraries(guard);
    adopt_indexes(guard);
}

/* Calls @adopt, and reverts that unless the fingerprints of @space then have this @digest. */
static void adopt_if_same(struct guard *guard, uint64_t space, void (*adopt)(struct guard *guard),
                          uint32_t digest)
{
    struct keydir **prints = &guard->prints.spaces[space];
    struct keydir *known = *prints;
    if (digest == 0) return;
    *prints = NULL;
    adopt(guard);

    const bool is_same = fingerprint_digest_space(&guard->prints, space) == digest;
    keydir_destroy(is_same ? known : *prints);
    if (!is_same) *prints = known;
}

void guard_recall_definitions(struct guard *guard)
{
    const uint64_t note = guard->definitions.note;
    if (note == CHANGING) {
        guard_adopt_definitions(guard);
        return;
    }
    adopt_if_same(guard, FINGERPRINT_LIBRARIES, adopt_libraries, (uint32_t)(note >> 32));
    adopt_if_same(guard, FINGERPRINT_INDEXES, adopt_indexes, (uint32_t)note);
}

void guard_announce_definitions(struct guard *guard)
{
    receipt_set_note(&guard->definitions, CHANGING);
}

void guard_record_definitions(struct guard *guard)
{
    const uint64_t libraries = fingerprint_digest_space(&guard->prints, FINGERPRINT_LIBRARIES);
    const uint64_t indexes = fingerprint_digest_space(&guard->prints, FINGERPRINT_INDEXES);
    receipt_set_note(&guard->definitions, libraries << 32 | indexes);
}
