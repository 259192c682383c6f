/* patch.h - translates the changed subkeys of a collection into commands for a target that has its earlier state. */
#ifndef KV_KVCTL_COPY_PATCH_H
#define KV_KVCTL_COPY_PATCH_H

#include "client/kvctl/copy/journal.h"
#include "client/kvctl/copy/target.h"

struct patch {
    struct target *target;
    const struct journal *journal;
    struct slice key;
    struct journal_key before;
    struct dataset_collection collection; /* Has the same id as before. */
};

/* Both return false, without adding a command, if the whole key must be written instead. They ignore its expiry. */
bool patch_collection(const struct patch *patch);
bool patch_stream(const struct patch *patch);

static inline struct journal_cursor patch_changes(const struct patch *patch, uint8_t section,
                                                  const uint64_t *number)
{
    return journal_subkeys(patch->journal, &patch->collection, section, number);
}

#endif
