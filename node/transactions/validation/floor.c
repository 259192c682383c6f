#include "node/transactions/validation/floor.h"

#include "node/engine/slots/ownership_inner.h"
#include "node/engine/view.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/runtime/reply_scan.h"
#include "storage/store_changes.h"
#include "storage/store_past.h"

#define FLOOR_SIZE 32u
#define HEADER_SIZE (3u + FLOOR_SIZE)

/* ---- encoding -------------------------------------------------------------------------------- */

static void encode(const struct floor *floor, uint8_t bytes[FLOOR_SIZE])
{
    put_u64(bytes, floor->cluster_id);
    put_u64(bytes + 8, floor->revision);
    put_u64(bytes + 16, floor->stamp.log_ms);
    put_u64(bytes + 24, floor->stamp.wall_ms);
}

void floor_put(const struct floor *floor, struct buf *out)
{
    uint8_t bytes[FLOOR_SIZE];
    encode(floor, bytes);
    resp_put_bulk(out, slice_of(bytes, sizeof bytes));
}

bool floor_decode(struct slice bytes, struct floor *floor)
{
    if (bytes.size != FLOOR_SIZE) return false;
    *floor = (struct floor){
        .cluster_id = get_u64(bytes.data),
        .revision = get_u64(bytes.data + 8),
        .stamp = {.log_ms = get_u64(bytes.data + 16), .wall_ms = get_u64(bytes.data + 24)}};
    return true;
}

bool floor_decode_reply(struct slice bytes, struct floor_reply *reply)
{
    struct reader reader = reader_of(bytes);
    if (reply_read_number(&reader, RESP_ARRAY) != 2) return false;
    const struct slice header = reply_read_string(&reader, RESP_BULK);
    if (reader.bad || header.size != HEADER_SIZE || header.data[0] > FLOOR_DECLINED) return false;

    reply->verdict = (enum floor_verdict)header.data[0];
    reply->slot_count = get_u16(header.data + 1);
    reply->body = slice_of(reader.at, (uint64_t)(reader.end - reader.at));
    return reply->slot_count <= SLOT_COUNT &&
           floor_decode(slice_of(header.data + 3, FLOOR_SIZE), &reply->floor);
}

struct floor floor_newest(const struct eval *eval)
{
    const struct shard *shard = eval->shard;
    /* Only applied entries are known to be committed. */
    return (struct floor){.cluster_id = eval->core->identity->cluster_id,
                          .revision = store_newest_revision(shard->store),
                          .stamp = store_moment(shard->store)};
}

void floor_begin_reply(struct eval *eval, enum floor_verdict verdict)
{
    const struct shard *shard = eval->shard;
    const struct floor floor = floor_newest(eval);
    uint8_t header[HEADER_SIZE] = {(uint8_t)verdict};
    put_u16(header + 1, (uint16_t)ownership_slot_count(shard, eval->database));
    encode(&floor, header + 3);
    resp_put_array(eval->out, 2);
    resp_put_bulk(eval->out, slice_of(header, sizeof header));
}

/* ---- validation ------------------------------------------------------------------------------ */

bool floor_is_obsolete(const struct eval *eval, const struct floor *floor)
{
    const struct shard *shard = eval->shard;
    if (floor->cluster_id != eval->core->identity->cluster_id) return true;
    if (floor->revision > store_newest_revision(shard->store)) return true;
    /* This log does not show what happened to a slot while another shard owned it. */
    if (shard->ownership != NULL &&
        shard->ownership->slots_revisions[eval->selected] > floor->revision)
        return true;
    if (store_flush_revision(shard->store, eval->database) > floor->revision) return true;
    return shard->swap_number > shard->batches.retired_number ||
           store_swap_revision(shard->store, eval->database) > floor->revision;
}

/* A hash with expiring fields is stored as subkeys, so its metadata is in memory. */
static bool has_expired(const struct item *item, struct moment now)
{
    struct metadata metadata;
    if (moment_passed(now, item->expiry_ms)) return true;
    return item->type == KEY_HASH && item->has_value && metadata_decode(item->value, &metadata) &&
           (moment_passed(now, metadata.dues[0]) || moment_passed(now, metadata.dues[1]));
}

bool floor_key_has_changed(const struct eval *eval, const struct floor *floor,
                           const struct command *command, struct slice key)
{
    const uint16_t space = eval_space(eval, key);
    const struct item item = view_find(eval->shard, space, key, false);
    if (item.flight != 0) return true;
    if (!item.exists)
        return store_may_have_deleted(eval->shard->store, space, key, floor->revision);
    /* A deadline before the floor's stamp counts too, because a lock may have kept the key alive. */
    if (has_expired(&item, eval->gone)) return true;
    if (item.type == KEY_STREAM && traits_has(command, TRAIT_READS_GROUPS)) return true;
    return item.revision > floor->revision;
}
