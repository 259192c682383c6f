#include "storage/store_disk.h"

#include "storage/encrypted_disk.h"
#include "storage/store_inner.h"

uint64_t store_room(const struct store *store)
{
    return log_room(&store->log);
}

uint64_t store_segment_size(const struct store *store)
{
    return store->log.config.segment_size;
}

bool store_fits(const struct store *store, uint64_t size)
{
    return log_fits(&store->log, size);
}

bool store_is_log_refused(const struct store *store)
{
    return log_is_refused(&store->log);
}

bool store_starved(const struct store *store)
{
    return log_starved(&store->log) || store->ballot.is_saving;
}

const struct latency *store_write_latency(const struct store *store)
{
    return &store->log.writes;
}

bool store_spend_reserve(struct store *store)
{
    return reserve_release_piece(&store->log.reserve);
}

const struct latency *store_write_part(const struct store *store, bool is_sync)
{
    return is_sync ? &store->log.syncs : &store->log.unsynced;
}

void store_reencrypt(struct store *store, uint64_t rate, uint64_t now_ms)
{
    if (!store->log.is_encrypted) return;
    const struct encrypted_disk_rewrite options = {
        .folder = store->config.folder,
        .rate = rate,
        .free_size_min = STORE_FREE_SEGMENTS * store->config.segment_size,
        .is_compacting = store->compact.state != COMPACT_IDLE,
    };
    log_follow_key(&store->log);
    if (store->config.disk->keyring->outgoing != NULL) return; /* The log goes first. */
    encrypted_disk_rewrite_tick(store->config.disk, &options, now_ms);
}

uint64_t store_tail_size(const struct store *store)
{
    return store->log.tail.size;
}
