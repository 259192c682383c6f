#include "node/engine/slots/migration_record.h"

#include "node/engine/view.h"

#define FORMAT 1u
#define FLAG_SPLIT 1u
#define FLAG_CLEAN 2u

void migration_record_encode(const struct migration_record *record, struct buf *out)
{
    buf_u8(out, FORMAT);
    buf_u8(out, (uint8_t)record->state);
    buf_u8(out, (uint8_t)record->reason);
    buf_u8(out, record->peer);
    buf_u8(out,
           (uint8_t)((record->is_split ? FLAG_SPLIT : 0) | (record->is_clean ? FLAG_CLEAN : 0)));
    buf_u8(out, record->stored_database);
    buf_u8(out, record->range.database);
    buf_u16(out, record->range.first);
    buf_u16(out, record->range.last);
    buf_u64(out, record->id);
    buf_u64(out, record->key_count);
    buf_u64(out, record->released.log_ms);
    buf_u64(out, record->released.wall_ms);
}

bool migration_record_decode(struct slice value, struct migration_record *record)
{
    struct reader reader = reader_of(value);
    if (reader_u8(&reader) != FORMAT) return false;
    const uint8_t state = reader_u8(&reader);
    const uint8_t reason = reader_u8(&reader);
    if (state == MIGRATION_NONE || state >= MIGRATION_STATES || reason >= MIGRATION_REASONS)
        return false;
    *record = (struct migration_record){
        .state = state, .reason = reason, .peer = reader_u8(&reader)};
    const uint8_t flags = reader_u8(&reader);
    record->is_split = (flags & FLAG_SPLIT) != 0;
    record->is_clean = (flags & FLAG_CLEAN) != 0;
    record->stored_database = reader_u8(&reader);
    record->range.database = reader_u8(&reader);
    record->range.first = reader_u16(&reader);
    record->range.last = reader_u16(&reader);
    record->id = reader_u64(&reader);
    record->key_count = reader_u64(&reader);
    record->released.log_ms = reader_u64(&reader);
    record->released.wall_ms = reader_u64(&reader);
    if (reader.bad || reader.at != reader.end || flags > (FLAG_SPLIT | FLAG_CLEAN)) return false;
    return record->id != 0 && record->peer < SHARDS_MAX &&
           record->stored_database < SPACE_DATABASES && record->range.database < SPACE_DATABASES &&
           record->range.first <= record->range.last && record->range.last < SLOT_COUNT;
}

struct migration_record migration_record_get(const struct shard *shard)
{
    struct migration_record record;
    const struct item item = view_find(shard, RESERVED_SPACE, migration_record_key(), false);
    if (item.has_value && migration_record_decode(item.value, &record)) return record;
    return (struct migration_record){.is_clean = true};
}

bool migration_record_blocks_flush(const struct shard *shard, uint32_t databases)
{
    const struct migration_record record = migration_record_get(shard);
    return record.state == MIGRATION_READY && (databases >> record.stored_database & 1) != 0;
}
