/* inventory.h - a digest of a set of fingerprints that stays comparable while keys expire.
 *
 * The keys are divided into classes by the binary logarithm of the TTL that they had at base_s. A class can be compared
 * until its first key expires. At any time, only one class is therefore partly expired, and its keys have less than
 * half of that TTL left. Fields with a TTL form one further class. */
#ifndef KV_KVCTL_COPY_INVENTORY_H
#define KV_KVCTL_COPY_INVENTORY_H

#include "client/kvctl/copy/fingerprint.h"

#define INVENTORY_LASTING 29u /* The class of the keys that never expire. */
#define INVENTORY_FIELDS 30u
#define INVENTORY_CLASSES 31u

/* To initialize, set the first field. */
struct inventory {
    uint32_t base_s;
    uint32_t used; /* A bit for each class that is not empty. */
    struct {
        uint32_t due_s;  /* The first expiry. */
        uint32_t digest; /* 31 bits. */
    } classes[INVENTORY_CLASSES];
};

/* Returns a bit for each class that covers a part of this key. */
uint32_t inventory_classes_of(const struct inventory *inventory, struct fingerprint print);
/* A visitor for fingerprint_visit(). It ignores what is no key. */
void inventory_add(void *inventory, struct fingerprint_id id, struct fingerprint print);
/* Returns a bit for each class that can no longer be compared. */
uint32_t inventory_expired(const struct inventory *inventory, uint64_t now_ms);
/* Compares the other classes. Both inventories have the same base_s. */
bool inventory_matches(const struct inventory *recorded, const struct inventory *found,
                       uint64_t now_ms);

#endif
