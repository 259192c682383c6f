#include "node/pubsub/feeds/unpacking.h"

#include "node/engine/batch/fetch.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"

enum err unpacking_value(struct core *core, struct unpacking *unpacking,
                         const struct effect *effect, uint64_t revision, struct slice *value,
                         int64_t *budget)
{
    struct shard *shard = core->shard;
    struct compress_undo *undo = &unpacking->undo;
    *value = effect->value;
    if ((effect->flags & EFFECT_FLAG_LZ4) == 0) return OK;
    if (compress_raw_size(effect->value) <= FETCH_UNPACK_NOW_MAX) {
        shard->unpacked.size = 0;
        const enum err err = compress_unpack(effect->value, &shard->unpacked);
        *value = buf_slice(&shard->unpacked);
        return err;
    }
    if (unpacking->revision != revision) unpacking_forget(unpacking);
    unpacking->revision = revision;
    if (!unpacking->is_done) {
        *budget -= (int64_t)(FETCH_SLICE_SIZE / KIB);
        const enum err err = compress_undo_step(undo, effect->value, FETCH_SLICE_SIZE);
        if (err != OK) return err;
        unpacking->is_done = true;
    }
    *value = slice_of(undo->out.data + undo->base, undo->out.size - undo->base);
    return OK;
}

void unpacking_forget(struct unpacking *unpacking)
{
    if (unpacking->revision == 0) return;
    buf_close(&unpacking->undo.out);
    *unpacking = (struct unpacking){0};
}
