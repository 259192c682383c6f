#include "node/replication/membership/conf_change.h"

#include "node/engine/shard.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/runtime/context.h"
#include "storage/format/reserved.h"

#define KEY_PREFIX RESERVED_PREFIX "member:"
#define KEY_PREFIX_SIZE (sizeof KEY_PREFIX - 1)
#define ID_SIZE 8u
#define FORMAT 1u
#define VALUE_SIZE 36u

enum { VOTE_WANTED = 1, VOTE_STANDBY = 2 };

static bool copy_text(const uint8_t *from, uint64_t size, char *to, uint64_t to_size)
{
    if (size >= to_size) return false;
    memcpy(to, from, size);
    to[size] = 0;
    return true;
}

static bool decode_key(struct slice key, struct conf_change *row)
{
    if (key.size <= KEY_PREFIX_SIZE + ID_SIZE) return false;
    const uint8_t *name = key.data + KEY_PREFIX_SIZE + ID_SIZE;
    const uint8_t *end = key.data + key.size;
    const uint8_t *address = memchr(name, 0, (size_t)(end - name));
    if (address == NULL) return false;
    row->id = get_u64(key.data + KEY_PREFIX_SIZE);
    return copy_text(name, (uint64_t)(address - name), row->name, sizeof row->name) &&
           copy_text(address + 1, (uint64_t)(end - address - 1), row->address, sizeof row->address);
}

/* Returns false for a row that must be ignored. */
static bool decode(const struct core *core, const struct keydir_entry *entry,
                   struct conf_change *row)
{
    const struct keydir_info info = keydir_info(entry);
    *row = (struct conf_change){0};
    if (!info.is_inline || info.inline_value.size != VALUE_SIZE) return false;
    struct reader reader = reader_of(info.inline_value);
    if (reader_u8(&reader) != FORMAT) return false;
    const uint8_t state = reader_u8(&reader);
    if (state == CONF_CHANGE_NONE || state > CONF_CHANGE_GONE) return false;
    row->state = (enum conf_change_state)state;
    const uint8_t vote = reader_u8(&reader);
    row->auto_promote = vote != 0;
    row->is_standby = (vote & VOTE_STANDBY) != 0;
    row->level = reader_u8(&reader);
    const uint64_t cluster_id = reader_u64(&reader);
    row->directory_id = reader_u64(&reader);
    row->replaces = reader_u64(&reader);
    row->removed_ms = reader_u64(&reader);
    row->revision = info.revision;
    return cluster_id == core->identity->cluster_id && decode_key(info.key, row);
}

/* Decodes up to @max valid rows whose keys start with @prefix. Returns the count. */
static uint32_t scan(const struct core *core, struct slice prefix, struct conf_change *rows,
                     uint32_t max)
{
    struct keydir_cursor cursor;
    uint32_t count = 0;
    if (core->shard->store == NULL) return 0;
    const struct keydir_entry *entry = keydir_seek(store_keys(core->shard->store), prefix, &cursor);
    for (; entry != NULL && count < max; entry = keydir_next(&cursor)) {
        const struct slice key = keydir_info(entry).key;
        if (key.size < prefix.size || memcmp(key.data, prefix.data, prefix.size) != 0) break;
        count += decode(core, entry, &rows[count]);
    }
    return count;
}

uint32_t conf_change_list(const struct core *core, struct conf_change rows[CONF_CHANGE_MAX])
{
    return scan(core, slice_of(KEY_PREFIX, KEY_PREFIX_SIZE), rows, CONF_CHANGE_MAX);
}

bool conf_change_find(const struct core *core, uint64_t id, struct conf_change *row)
{
    uint8_t prefix[KEY_PREFIX_SIZE + ID_SIZE];
    memcpy(prefix, KEY_PREFIX, KEY_PREFIX_SIZE);
    put_u64(prefix + KEY_PREFIX_SIZE, id);
    return scan(core, slice_of(prefix, sizeof prefix), row, 1) == 1;
}

static void encode_key(const struct conf_change *row, struct buf *key)
{
    buf_append(key, KEY_PREFIX, KEY_PREFIX_SIZE);
    buf_u64(key, row->id);
    buf_append(key, row->name, strlen(row->name) + 1);
    buf_text(key, row->address);
}

void conf_change_encode(const struct core *core, const struct conf_change *row, struct buf *key,
                        struct buf *value)
{
    encode_key(row, key);
    buf_u8(value, FORMAT);
    buf_u8(value, (uint8_t)row->state);
    const uint8_t vote = VOTE_WANTED | (row->is_standby ? VOTE_STANDBY : 0);
    buf_u8(value, row->auto_promote ? vote : 0);
    buf_u8(value, row->level);
    buf_u64(value, core->identity->cluster_id);
    buf_u64(value, row->directory_id);
    buf_u64(value, row->replaces);
    buf_u64(value, row->removed_ms);
    CHECK(value->size == VALUE_SIZE);
}

void conf_change_put(struct core *core, const struct conf_change *row)
{
    struct buf key = {0};
    struct buf value = {0};
    conf_change_encode(core, row, &key, &value);
    shard_put_own(core->shard, buf_slice(&key), buf_slice(&value));
    buf_close(&key);
    buf_close(&value);
}

bool conf_change_set_standby(struct core *core, const struct conf_change *row, bool is_standby)
{
    struct buf key = {0};
    encode_key(row, &key);
    const bool is_in_flight = batches_find(&core->shard->batches, 0, buf_slice(&key)).is_in_flight;
    buf_close(&key);
    if (is_in_flight) return false;

    struct conf_change changed = *row;
    changed.is_standby = is_standby;
    conf_change_put(core, &changed);
    return true;
}

void conf_change_drop(struct core *core, const struct conf_change *row)
{
    struct buf key = {0};
    encode_key(row, &key);
    shard_drop_own(core->shard, buf_slice(&key));
    buf_close(&key);
}
