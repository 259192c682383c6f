#include "node/shard/cluster_version.h"

#include <stdio.h>

#include "node/shard/shard.h"
#include "storage/base/bytes.h"

#define LEVEL_KEY "\0kv\0level" /* See storage/format/reserved.h. The value is decimal text. */

uint8_t cluster_version_logged(const struct shard *shard)
{
    int64_t level = 0;
    const struct slice key = slice_of(LEVEL_KEY, sizeof LEVEL_KEY - 1);
    const struct keydir_entry *entry = keydir_find(store_keys(shard->store), key);
    if (entry == NULL || !keydir_info(entry).is_inline) return 0;
    if (!slice_int64(keydir_info(entry).inline_value, &level)) return 0;
    return level < 0 || level > (int64_t)WIRE_LEVEL_MAX ? 0 : (uint8_t)level;
}

bool cluster_version_has(struct shard *shard, uint8_t level)
{
    return cluster_version_has_without(shard, level, 0);
}

bool cluster_version_has_without(struct shard *shard, uint8_t level, uint64_t leaver)
{
    if (shard->level < level) shard->level = cluster_version_logged(shard);
    const bool is_supported = peers_level(shard->peers, shard->level, leaver) >= level;
    if (is_supported && shard->level < level && shard->level_wanted < level)
        shard->level_wanted = level;
    return is_supported;
}

/* A command that waits asks for its version again in every iteration, and each would log it once more. */
static bool is_in_flight(const struct shard *shard, uint8_t level)
{
    int64_t found = 0;
    const struct batch_hit hit = batches_find(&shard->batches, RESERVED_SPACE,
                                              slice_of(LEVEL_KEY, sizeof LEVEL_KEY - 1));
    return hit.is_in_flight && hit.exists && slice_int64(hit.value, &found) && found >= level;
}

void cluster_version_turn(struct shard *shard)
{
    char text[8];
    if (shard->level_wanted == 0) return;
    if (shard->level_wanted > shard->level && shard->level_wanted > cluster_version_logged(shard) &&
        !is_in_flight(shard, shard->level_wanted)) {
        (void)snprintf(text, sizeof text, "%u", shard->level_wanted);
        shard_put_own(shard, slice_of(LEVEL_KEY, sizeof LEVEL_KEY - 1), slice_text(text));
    }
    shard->level_wanted = 0;
}
