#include "node/server/host/host_loads.h"

#include "storage/base/check.h"

#define SHRINKAGE_FILE "shrinkage"

void host_loads_init(struct host_loads *loads, uint32_t parallel_count)
{
    *loads = (struct host_loads){.free_count = parallel_count};
    CHECK(uv_mutex_init(&loads->mutex) == 0);
    CHECK(uv_cond_init(&loads->changed) == 0);
}

void host_loads_close(struct host_loads *loads)
{
    uv_cond_destroy(&loads->changed);
    uv_mutex_destroy(&loads->mutex);
}

void host_loads_expect(struct host_loads *loads, uint8_t id, bool is_expected)
{
    const uint64_t bit = UINT64_C(1) << id;
    uv_mutex_lock(&loads->mutex);
    loads->expected = is_expected ? loads->expected | bit : loads->expected & ~bit;
    uv_cond_broadcast(&loads->changed);
    uv_mutex_unlock(&loads->mutex);
}

static bool is_next(const struct host_loads *loads, uint8_t id)
{
    for (uint64_t left = loads->queued; left != 0; left &= left - 1) {
        if (loads->shrinkages[__builtin_ctzll(left)] > loads->shrinkages[id]) return false;
    }
    return loads->expected == 0 && loads->free_count > 0;
}

void host_loads_begin(struct host_loads *loads, uint8_t id, uint64_t shrinkage)
{
    const uint64_t bit = UINT64_C(1) << id;
    uv_mutex_lock(&loads->mutex);
    loads->shrinkages[id] = shrinkage;
    loads->queued |= bit;
    loads->expected &= ~bit;
    uv_cond_broadcast(&loads->changed);
    while (!is_next(loads, id)) uv_cond_wait(&loads->changed, &loads->mutex);
    loads->queued &= ~bit;
    loads->free_count--;
    uv_cond_broadcast(&loads->changed);
    uv_mutex_unlock(&loads->mutex);
}

void host_loads_end(struct host_loads *loads)
{
    uv_mutex_lock(&loads->mutex);
    loads->free_count++;
    uv_cond_broadcast(&loads->changed);
    uv_mutex_unlock(&loads->mutex);
}

struct host_shrinkage host_shrinkage_read(struct disk *disk)
{
    struct host_shrinkage shrinkage = {0};
    struct buf bytes = {0};
    if (disk_read_whole(disk, SHRINKAGE_FILE, sizeof(uint64_t), &bytes) == OK &&
        bytes.size == sizeof(uint64_t))
        shrinkage.saved_size = get_u64(bytes.data);
    buf_close(&bytes);
    return shrinkage;
}

void host_shrinkage_update(struct host_shrinkage *shrinkage, struct disk *disk, uint64_t index_size,
                           uint64_t step_size)
{
    uint8_t bytes[sizeof(uint64_t)];
    const uint64_t saved = shrinkage->saved_size;
    if (shrinkage->peak_size == 0) shrinkage->peak_size = index_size + saved;
    if (index_size > shrinkage->peak_size) shrinkage->peak_size = index_size;
    const uint64_t size = shrinkage->peak_size - index_size;
    if ((size > saved ? size - saved : saved - size) < step_size) return;
    shrinkage->saved_size = size;
    put_u64(bytes, size);
    /* The file is only a hint, so errors are ignored. */
    file_saver_save(&shrinkage->saver, disk, SHRINKAGE_FILE, slice_of(bytes, sizeof bytes));
}
