/* Reports the corrupt collections of the source, and decides whether the copy goes ahead. */
#include "client/kvctl/copy/mirror.h"

#include <inttypes.h>

#define REPAIR_ADVICE                                                                              \
    "`kvctl check --repair` on a running cluster with this data keeps the elements that are left"

/* Reports the key if it is corrupt. */
static bool is_corrupt(struct mirror *mirror, uint32_t database, const struct dataset_item *item)
{
    char why[CTL_IMPORT_WHY_SIZE];
    struct dataset *dataset = &mirror_owner(mirror, database, item->key)->dataset;
    const char *error = dataset_corruption(dataset, store_databases(dataset->store)[database],
                                           item);
    if (error == NULL) return false;
    (void)snprintf(why, sizeof why, "the collection is corrupt: %s", error);
    ctl_import_skip(mirror->import, database, item->key, why);
    return true;
}

bool mirror_find_corrupt(struct mirror *mirror)
{
    uint64_t count = 0;
    for (struct mirror_walk walk = {.mirror = mirror, .activity = "checking"};
         mirror_next(&walk);) {
        struct keydir **keys = &mirror->corrupt[walk.database];
        if (!key_type_is_collection(walk.item.type) ||
            !is_corrupt(mirror, walk.database, &walk.item))
            continue;
        if (*keys == NULL) *keys = keydir_create(store_cluster_id(walk.shard->dataset.store));
        keydir_put(*keys, walk.item.key, slice_text(""), 0, 1, 0, (struct place){0}, NULL);
        count++;
    }
    if (count > 0 && !mirror->skips_corrupt) {
        ctl_import_fail(mirror->import, CTL_REFUSED, "corrupt",
                        "corrupt collections in the source: %" PRIu64
                        ", so no key was copied; " REPAIR_ADVICE "%s",
                        count, mirror->follows ? "" : ", and --skip-corrupt copies all other keys");
    }
    return mirror_is_ok(mirror);
}

bool mirror_require_intact(struct mirror *mirror, uint32_t database,
                           const struct dataset_item *item)
{
    if (!key_type_is_collection(item->type) || !is_corrupt(mirror, database, item)) return true;
    ctl_import_fail(mirror->import, CTL_REFUSED, "corrupt",
                    "--follow cannot continue without that key; " REPAIR_ADVICE
                    "; then run this command again with --prune");
    return false;
}
