#include "node/engine/view.h"

void view_change(struct shard *shard, struct effect effect)
{
    const struct item before = view_find(shard, effect.space, effect.key, false);
    effect.previous_revision = before.previous;
    if (before.exists || effect.kind == EFFECT_PUT) view_add(shard, &effect);
}

enum key_type view_subkeys(const struct shard *shard, uint16_t space, struct slice key,
                           struct metadata *metadata)
{
    const struct item item = view_find(shard, space, key, false);
    if (!key_type_is_collection(item.type) || !item.has_value ||
        !metadata_decode(item.value, metadata))
        return KEY_STRING;
    return (metadata->flags & METADATA_SUBKEYS) != 0 ? item.type : KEY_STRING;
}
