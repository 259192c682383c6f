#include "storage/store_chunk.h"

#include "storage/base/check.h"
#include "storage/base/mem.h"
#include "storage/store_inner.h"

static void store_chunk_done(struct disk_op *op)
{
    struct store_chunk *chunk = op->owner;
    chunk->is_done = true;
}

void store_chunk_begin(struct store *store, struct store_chunk **owner, struct store_range range,
                       struct disk_flow flow)
{
    store_chunk_end(owner);
    struct store_chunk *chunk = mem_zero(sizeof *chunk);
    *owner = chunk;
    chunk->owner = owner;
    chunk->number = range.number;
    if (range.handle < 0) hint_name(chunk->name, store->config.folder, range.number);
    chunk->op = (struct disk_op){.kind = DISK_READ,
                                 .lane = DISK_LANE_READ,
                                 .flow = flow,
                                 .file = range.handle,
                                 .name = chunk->name,
                                 .offset = range.offset,
                                 .size = range.size,
                                 .done = store_chunk_done,
                                 .owner = chunk};
    (void)buf_reserve_exact(&chunk->bytes, range.size);
    chunk->op.into = buf_extend(&chunk->bytes, range.size);

    list_init(&chunk->link);
    list_append(&store->chunks, &chunk->link);
    store->config.disk->submit(store->config.disk->context, &chunk->op);
}

static void destroy(struct store_chunk *chunk)
{
    CHECK(chunk->is_done);
    list_remove(&chunk->link);
    buf_close(&chunk->bytes);
    mem_free(chunk);
}

void store_chunk_end(struct store_chunk **owner)
{
    struct store_chunk *chunk = *owner;
    if (chunk == NULL) return;
    *owner = NULL;
    chunk->owner = NULL;
    if (chunk->is_done) destroy(chunk);
}

bool store_chunks_has(const struct store *store, uint32_t number)
{
    LIST_EACH(const struct store_chunk, chunk, &store->chunks, link) {
        if (chunk->number == number) return true;
    }
    return false;
}

void store_chunks_turn(struct store *store)
{
    LIST_EACH(struct store_chunk, chunk, &store->chunks, link) {
        if (chunk->owner == NULL && chunk->is_done) destroy(chunk);
    }
}

void store_chunks_close(struct store *store)
{
    LIST_EACH(struct store_chunk, chunk, &store->chunks, link) {
        if (!chunk->is_done) store->config.disk->wait(store->config.disk->context, &chunk->op);
        if (chunk->owner != NULL) *chunk->owner = NULL;
        destroy(chunk);
    }
}
