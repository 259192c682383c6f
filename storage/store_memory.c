#include "storage/store_memory.h"

#include "storage/store_inner.h"

const struct spaces_memory *store_memory(const struct store *store)
{
    return &store->memory;
}

uint64_t store_pending_size(const struct store *store)
{
    return log_pending_size(&store->log);
}

void store_set_tail_size(struct store *store, uint64_t size)
{
    tail_resize(&store->log.tail, size);
}

bool store_defrag(struct store *store, struct store_defrag *position, uint32_t steps)
{
    for (; steps > 0 && position->space < SPACE_COUNT; steps--) {
        struct keydir *keydir = store->spaces.keydirs[position->space];
        if (keydir == NULL || !keydir_defrag(keydir, &position->cursor))
            *position = (struct store_defrag){
                .space = spaces_from(store->spaces.made, position->space + 1u)};
    }
    spaces_measure(&store->spaces, &store->memory);
    return position->space < SPACE_COUNT;
}
