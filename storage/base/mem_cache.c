#include "storage/base/mem_cache.h"

#include <stdatomic.h>
#include <sys/mman.h>

#include "storage/base/check.h"
#include "storage/base/mem.h"

static _Atomic uint64_t used_size;
static _Atomic uint64_t limit_size = UINT64_MAX;
static bool (*_Atomic reclaimer)(void);

void mem_cache_set_limit(uint64_t size, bool (*reclaim)(void))
{
    reclaimer = reclaim;
    limit_size = size;
}

uint64_t mem_cache_used(void)
{
    return used_size;
}

uint64_t mem_cache_room(void)
{
    const uint64_t limit = limit_size;
    if (limit == UINT64_MAX) return UINT64_MAX;
    const uint64_t heap = mem_used();
    return limit > heap ? limit - heap : 0;
}

void *mem_cache_alloc(uint64_t size)
{
    void *pointer = MAP_FAILED;
    if (atomic_fetch_add(&used_size, size) + size <= mem_cache_room())
        pointer = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (pointer != MAP_FAILED) return pointer;
    used_size -= size;
    return NULL;
}

void *mem_cache_resize(void *pointer, uint64_t size, uint64_t new_size)
{
    if (new_size <= size) {
        if (mremap(pointer, size, new_size, 0) == MAP_FAILED) return NULL;
        used_size -= size - new_size;
        return pointer;
    }

    /* Sanitizers do not follow mremap(), so the new addresses come from mmap(). */
    void *target = mem_cache_alloc(new_size);
    if (target == NULL) return NULL;
    void *moved = mremap(pointer, size, new_size, MREMAP_MAYMOVE | MREMAP_FIXED, target);
    /* After a failure, the target may already belong to another thread. At worst, untouched addresses leak. */
    used_size -= moved != MAP_FAILED ? size : new_size;
    return moved != MAP_FAILED ? moved : NULL;
}

void mem_cache_free(void *pointer, uint64_t size)
{
    if (pointer == NULL) return;
    /* Splitting a mapping fails at vm.max_map_count. Its pages can still be returned. */
    if (munmap(pointer, size) != 0) CHECK(madvise(pointer, size, MADV_DONTNEED) == 0);
    used_size -= size;
}

void mem_cache_shrink(uint64_t size)
{
    bool (*reclaim)(void) = reclaimer;
    while (used_size > size && reclaim != NULL && reclaim()) continue;
}
