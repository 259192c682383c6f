#include "node/engine/cluster_version.h"

#include <stdio.h>

#include "node/engine/databases.h"
#include "node/engine/shard.h"
#include "storage/base/bytes.h"
#include "storage/base/check.h"
#include "storage/format/reserved.h"

/* See storage/format/reserved.h. The values are decimal text. */
#define KEY(name) slice_of(RESERVED_PREFIX name, sizeof RESERVED_PREFIX name - 1)
#define VERSION_KEY KEY("level")
#define SUPPORTED_KEY KEY("level-supported")

static uint8_t higher_of(uint8_t first, uint8_t second)
{
    return first > second ? first : second;
}

static uint8_t parse_level(struct slice text)
{
    int64_t level = 0;
    if (!slice_int64(text, &level)) return 0;
    return level < 0 || level > (int64_t)WIRE_LEVEL_MAX ? 0 : (uint8_t)level;
}

static uint8_t applied_level(const struct shard *shard, struct slice key)
{
    const struct keydir_entry *entry = keydir_find(store_keys(shard->store), key);
    if (entry == NULL || !keydir_info(entry).is_inline) return 0;
    return parse_level(keydir_info(entry).inline_value);
}

/* Includes the entries in flight, so that no level is logged twice. */
static uint8_t newest_level(const struct shard *shard, struct slice key)
{
    const struct batch_hit hit = batches_find(&shard->batches, RESERVED_SPACE, key);
    return hit.is_in_flight && hit.exists ? parse_level(hit.value) : applied_level(shard, key);
}

static void log_level(struct shard *shard, struct slice key, uint8_t level)
{
    char text[8];
    CHECK(shard->was_ready);
    (void)snprintf(text, sizeof text, "%u", level);
    shard_put_own(shard, key, slice_text(text));
}

uint8_t cluster_version_logged(const struct shard *shard)
{
    return applied_level(shard, VERSION_KEY);
}

uint8_t cluster_version_assumed(const struct shard *shard)
{
    return higher_of(shard->level_supported, cluster_version_logged(shard));
}

bool cluster_version_has(struct shard *shard, uint8_t level)
{
    return cluster_version_has_without(shard, level, 0);
}

bool cluster_version_has_without(struct shard *shard, uint8_t level, uint64_t leaver)
{
    if (shard->level < level) shard->level = cluster_version_logged(shard);
    const uint8_t assumed = higher_of(shard->level_supported, shard->level);
    const bool is_supported = peers_level(shard->peers, assumed, leaver) >= level;
    if (is_supported && shard->level < level && shard->level_wanted < level)
        shard->level_wanted = level;
    return is_supported;
}

bool cluster_version_is_unknown(const struct shard *shard, uint8_t level)
{
    return peers_level(shard->peers, level, 0) >= level;
}

/* ---- the supported level --------------------------------------------------------------------- */

/* A shard without any key is new, and needs no record: its level is that of its leader. The record is added to the
 * first write. */
static uint8_t recorded_level(const struct shard *shard)
{
    if (databases_in_use(shard) == 0) return shard->peers->self_level;
    return newest_level(shard, SUPPORTED_KEY);
}

/* True if a member has connected before this node's start, but not since. */
static bool misses_member(const struct peers *peers)
{
    for (uint32_t i = 0; i < peers->count; i++) {
        const struct peer *peer = &peers->list[i];
        if (peer_exists(peer) && !peer->is_known && peer->identity.directory_id != 0) return true;
    }
    return false;
}

void cluster_version_become_leader(struct shard *shard)
{
    shard->level_supported = recorded_level(shard);
    /* A restored cluster is new too, but has keys. Its backup may have no record. */
    if (shard->level_supported == 0 && !misses_member(shard->peers))
        shard->level_supported = shard->peers->self_level;
    cluster_version_tick(shard);
}

void cluster_version_tick(struct shard *shard)
{
    if (!shard->was_ready) shard->level_supported = recorded_level(shard);
    shard->level_supported = peers_level(shard->peers, cluster_version_assumed(shard), 0);
    /* A single member needs no record either, until it adds another one. */
    shard->is_level_unlogged = shard->was_ready && shard->peers->count > 0 &&
                               shard->level_supported != newest_level(shard, SUPPORTED_KEY);
}

static void log_supported_level(struct shard *shard)
{
    if (!shard_ready(shard) || replica_nospace(shard->replica)) return;
    if (shard->level_supported == recorded_level(shard)) return;
    log_level(shard, SUPPORTED_KEY, shard->level_supported);
    shard->is_level_unlogged = false;
}

void cluster_version_turn(struct shard *shard)
{
    if (shard->level_wanted > shard->level &&
        shard->level_wanted > newest_level(shard, VERSION_KEY))
        log_level(shard, VERSION_KEY, shard->level_wanted);
    shard->level_wanted = 0;

    if (shard->is_level_unlogged) log_supported_level(shard);
}
