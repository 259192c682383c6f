#include "node/sharding/migration/migration_wire.h"

#include "node/engine/slots/ownership_record.h"
#include "node/sharding/migration/migration_keys.h"
#include "raft/clock.h"
#include "storage/format/metadata.h"

#define REPLY_PREFIX "$11\r\n"
#define REPLY_SUFFIX "\r\n"

void migration_wire_encode_header(const struct migration_request *request, struct buf *out)
{
    buf_u8(out, (uint8_t)request->kind);
    buf_u64(out, request->sequence);
    buf_u64(out, request->number);
    migration_record_encode(&request->record, out);
}

bool migration_wire_decode_request(struct slice header, struct slice payload,
                                   struct migration_request *request)
{
    struct reader reader = reader_of(header);
    const uint8_t kind = reader_u8(&reader);
    if (kind < MIGRATION_BEGIN || kind > MIGRATION_ABORT) return false;
    *request = (struct migration_request){.kind = kind, .payload = payload};
    request->sequence = reader_u64(&reader);
    request->number = reader_u64(&reader);
    return !reader.bad && request->number < OWNERSHIP_REVISION_MAX &&
           payload.size <= MIGRATION_PAYLOAD_SIZE_MAX &&
           migration_record_decode(slice_of(reader.at, (uint64_t)(reader.end - reader.at)),
                                   &request->record);
}

bool migration_wire_is_flat(const struct effect *effect)
{
    return !space_has_elements(effect->space) && key_type_is_collection(effect_type(effect)) &&
           effect->value.size > 0 && effect->value.data[0] == METADATA_FLAT;
}

bool migration_wire_next_effect(struct slice *payload, const struct slot_rules *rules,
                                struct slot_range range, struct effect *effect)
{
    uint64_t size = 0;
    if (effect_decode(*payload, effect, &size) != OK) return false;
    *payload = slice_of(payload->data + size, payload->size - size);
    if (effect->kind > EFFECT_EXPIRE_AT || space_database(effect->space) != 0) return false;
    if (migration_wire_is_flat(effect)) effect->flags &= (uint8_t)~MIGRATION_FLAG_FLAT;
    if ((effect->flags & ~(EFFECT_TYPE_MASK | EFFECT_FLAG_LZ4)) != 0) return false;
    if (effect_is_internal(effect)) return effect->kind == EFFECT_PUT;
    return migration_keys_in_range(rules, range, effect->space, effect->key);
}

void migration_wire_encode_reply(const struct migration_reply *reply, struct buf *out)
{
    buf_text(out, REPLY_PREFIX);
    buf_u8(out, (uint8_t)reply->status);
    buf_u8(out, (uint8_t)reply->reason);
    buf_u8(out, reply->is_busy);
    buf_u64(out, reply->log_ms);
    buf_text(out, REPLY_SUFFIX);
}

static bool skip(struct reader *reader, const char *text)
{
    return slice_equal(reader_bytes(reader, strlen(text)), slice_text(text));
}

bool migration_wire_decode_reply(struct slice bytes, struct migration_reply *reply)
{
    struct reader reader = reader_of(bytes);
    if (!skip(&reader, REPLY_PREFIX)) return false;
    const uint8_t status = reader_u8(&reader);
    const uint8_t reason = reader_u8(&reader);
    const uint8_t is_busy = reader_u8(&reader);
    if (status > MIGRATION_REJECTED || reason >= MIGRATION_REASONS || is_busy > 1) return false;
    if ((status == MIGRATION_REJECTED) != (reason != MIGRATION_NO_REASON)) return false;
    *reply = (struct migration_reply){status, reason, is_busy == 1, reader_u64(&reader)};
    return skip(&reader, REPLY_SUFFIX) && !reader.bad && reader.at == reader.end &&
           reply->log_ms < CLOCK_LOG_MAX;
}

bool migration_wire_is_nospace(struct slice bytes)
{
    struct reader reader = reader_of(bytes);
    return skip(&reader, "-NOSPACE");
}
