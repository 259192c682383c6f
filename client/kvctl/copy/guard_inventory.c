/* Finds the keys that clients have deleted since a finished import of a source that can change.
 *
 * A key that only the source has may also be new there. The inventory, a receipt, therefore has two digests of the
 * imported names: for the keys that can expire, and for the others. If the source still has exactly the names of one
 * class, none of them is new. */
#include "client/kvctl/copy/guard.h"

/* The position of the digest of this key's class in the note. */
static uint32_t shift_of(struct fingerprint print)
{
    return print.due_s == UINT32_MAX ? 32 : 0;
}

struct census {
    const struct fingerprint_table *counted; /* These keys are skipped; may be NULL. */
    uint64_t note;
    uint32_t databases;
};

static void count_key(void *context, struct fingerprint_id id, struct fingerprint print)
{
    struct census *census = context;
    if (id.space >= SPACE_DATABASES ||
        (census->counted != NULL &&
         fingerprint_get(census->counted, id).stable != FINGERPRINT_ABSENT))
        return;
    census->note ^= (uint64_t)fingerprint_digest(id, 0) << shift_of(print);
    census->databases |= 1u << id.space;
}

void guard_record_inventory(struct guard *guard)
{
    struct census census = {0};
    /* A conflict may lack a fingerprint, so the earlier inventory is more complete. */
    if (!guard->inventory.is_supported ||
        (guard->inventory.exists && fingerprint_count(&guard->kept) > 0))
        return;
    fingerprint_visit(&guard->prints, count_key, &census);
    receipt_set_note(&guard->inventory, census.note);
}

void guard_note_rehearsed(struct guard *guard, const struct guard_write *write, bool exists)
{
    if (write->print.stable != FINGERPRINT_ABSENT)
        fingerprint_set(exists ? &guard->differing : &guard->missing, write->id, write->print);
}

struct recall {
    struct guard *guard;
    uint64_t difference; /* Between the two notes. */
    uint32_t surviving;  /* A database that has lost all keys is being restored again. */
    bool has_found;
};

static void recall_key(void *context, struct fingerprint_id id, struct fingerprint print)
{
    struct recall *recall = context;
    if ((uint32_t)(recall->difference >> shift_of(print)) != 0 ||
        (recall->surviving >> id.space & 1) == 0)
        return;
    guard_remember(recall->guard, id, print);
    recall->has_found = true;
}

bool guard_recall_deleted(struct guard *guard)
{
    struct census census = {0};
    struct recall recall = {.guard = guard};
    if (fingerprint_count(&guard->missing) > 0) {
        fingerprint_visit(&guard->prints, count_key, &census);
        census.counted = &guard->prints;
        fingerprint_visit(&guard->differing, count_key, &census);
        recall.surviving = census.databases;
        fingerprint_visit(&guard->missing, count_key, &census);

        recall.difference = census.note ^ guard->inventory.note;
        fingerprint_visit(&guard->missing, recall_key, &recall);
    }
    fingerprint_close(&guard->differing);
    fingerprint_close(&guard->missing);
    guard->checks_inventory = false;
    return recall.has_found;
}
