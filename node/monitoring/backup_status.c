#include "node/monitoring/backup_status.h"

#include "node/engine/shard.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/monitoring/shard_view.h"
#include "node/runtime/context.h"
#include "storage/format/reserved.h"

#define SAVE_KEY RESERVED_PREFIX "backup:save"
#define STREAM_KEY RESERVED_PREFIX "backup:stream"

STATIC_CHECK(BACKUP_STATUS_SIZE <= VALUE_INLINE_MAX, "reading the status needs no disk access");

static const struct backup_status none = {BACKUP_STATUS_NONE, BACKUP_STATUS_NONE};

struct slice backup_status_key(enum backup_kind kind)
{
    return kind == BACKUP_KIND_SAVE ? slice_of(SAVE_KEY, sizeof SAVE_KEY - 1)
                                    : slice_of(STREAM_KEY, sizeof STREAM_KEY - 1);
}

struct slice backup_status_encode(const struct core *core, uint64_t index,
                                  uint8_t bytes[BACKUP_STATUS_SIZE])
{
    put_u64(bytes, core->identity->cluster_id);
    put_u64(bytes + 8, core->shard->now.wall_ms);
    put_u64(bytes + 16, index);
    return slice_of(bytes, BACKUP_STATUS_SIZE);
}

struct backup_status backup_status_decode(const struct core *core, struct slice value)
{
    if (value.size < BACKUP_STATUS_SIZE) return none;
    if (get_u64(value.data) != core->identity->cluster_id) return none;
    const uint64_t now_ms = core->shard->now.wall_ms;
    const uint64_t time_ms = get_u64(value.data + 8);
    /* After the clock was set back, a report from the future must not look fresh until the clock catches up. */
    return (struct backup_status){.age_ms = now_ms > time_ms ? now_ms - time_ms : time_ms - now_ms,
                                  .index = get_u64(value.data + 16)};
}

struct backup_status backup_status_get(const struct core *core, enum backup_kind kind)
{
    struct store *store = core->shard->store;
    if (store == NULL) return none;
    const struct keydir_entry *entry = keydir_find(store_keys(store), backup_status_key(kind));
    if (entry == NULL || !keydir_info(entry).is_inline) return none;
    return backup_status_decode(core, keydir_info(entry).inline_value);
}

uint64_t backup_status_age_ms(const struct core *core)
{
    const uint64_t save_ms = backup_status_get(core, BACKUP_KIND_SAVE).age_ms;
    const uint64_t stream_ms = backup_status_get(core, BACKUP_KIND_STREAM).age_ms;
    return save_ms < stream_ms ? save_ms : stream_ms;
}

bool backup_status_is_missing(const struct core *core)
{
    const struct shard *shard = core->shard;
    return shard->store != NULL && backup_status_age_ms(core) == BACKUP_STATUS_NONE &&
           shard_view_key_count(core) > 0;
}
