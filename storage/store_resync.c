#include "storage/store_resync.h"

#include "storage/base/check.h"
#include "storage/store_inner.h"

/* A segment counts for at least its size divided by this, which bounds the disk space of padding. */
#define PADDED_SHARE 16u

void store_resync_set_members(struct store *store, const uint64_t *indexes, uint32_t count)
{
    struct store_resync *resync = &store->resync;
    bool has_unknown = false;
    CHECK(count <= PEERS_MAX);
    resync->member_count = count;
    for (uint32_t i = 0; i < count; i++) {
        resync->indexes[i] = indexes[i];
        has_unknown |= indexes[i] == RESYNC_UNKNOWN;
    }

    if (!has_unknown) resync->unknown_index = 0;
    if (has_unknown && resync->unknown_index == 0) resync->unknown_index = store->log.last_index;
}

/* What a snapshot would take once compaction had caught up. */
static uint64_t snapshot_size(const struct store *store)
{
    const uint64_t size = manifest_files_size(&store->manifest);
    const uint64_t live = file_catalog_live(&store->catalog);
    const uint64_t retention = store->config.retention_size;
    return size > live && size - live > retention ? live + retention : size;
}

uint64_t store_resync_first_index(struct store *store)
{
    const struct manifest *manifest = &store->manifest;
    const uint64_t size_max = snapshot_size(store);
    uint64_t size = store->resync.saving_min;
    uint64_t first_index = manifest->base_index + 1;
    for (uint32_t i = manifest->file_count; i > 0 && size < size_max; i--) {
        const struct log_file *file = &manifest->files[i - 1];
        if (file->is_table || file->last_index + 1 != first_index) break;
        if (damage_has(&store->damage, file->number)) break; /* Compaction repairs it. */

        const uint64_t records = store_seal_records_size(store, file);
        size += records > file->used / PADDED_SHARE ? records : file->used / PADDED_SHARE;
        first_index = file->first_index;
    }
    return first_index <= manifest->base_index ? first_index : UINT64_MAX;
}

const struct log_file *store_resync_segment(const struct store *store, uint64_t index)
{
    const struct file_info *info = file_catalog_of_index(&store->catalog, index);
    if (info == NULL || info->state != FILE_SEALED || info->file.is_table) return NULL;
    return &info->file;
}

uint64_t store_resync_held_size(const struct store *store)
{
    uint64_t size = 0;
    for (uint32_t i = store->catalog.order_count; i > 0 && store->resync.held_index != 0; i--) {
        const struct file_info *info = store->catalog.order[i - 1];
        if (info->file.last_index < store->resync.held_index) break;
        if (info->file.last_index < store->log.first_index && info->live < info->file.used)
            size += info->file.used - info->live;
    }
    return size;
}

void store_resync_update(struct store *store)
{
    struct store_resync *resync = &store->resync;
    resync->held_index = 0;
    if (resync->member_count == 0 || store->compact.is_forced) return;

    const uint64_t first_index = store_resync_first_index(store);
    uint64_t lowest = UINT64_MAX;
    for (uint32_t i = 0; i < resync->member_count; i++) {
        const uint64_t index = resync->indexes[i];
        if (index >= first_index && index < lowest) lowest = index;
    }
    /* A member that left before this node started may need any entry up to that start. */
    if (resync->unknown_index >= first_index) lowest = first_index;
    if (lowest < store->log.first_index && !store_is_space_low(store)) resync->held_index = lowest;
}
