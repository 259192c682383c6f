#include "node/sharding/migration/migration_chunk.h"

#include "node/engine/once_timed.h"
#include "node/engine/pins.h"
#include "node/engine/shard.h"
#include "node/engine/touches_history.h"
#include "storage/base/check.h"

/* A chunk takes a fraction of a millisecond on either side, so that clients hardly wait for it. */
#define COUNT_MAX 256u
#define SIZE_SOFT (128u * KIB) /* Also the size of a piece. A larger value thus fills its chunk. */

bool migration_chunk_is_full(const struct migration_chunk *chunk)
{
    return chunk->count >= COUNT_MAX || chunk->size >= SIZE_SOFT ||
           chunk->read_count == MIGRATION_CHUNK_READS_MAX;
}

static void convert(struct migration_chunk *chunk, struct effect *effect)
{
    effect->space = space_has_elements(effect->space) ? space_of_elements(0) : space_of_keys(0);
    effect->previous_revision = migration_keys_shift_expiry(&chunk->shift,
                                                            effect->previous_revision);
    migration_keys_shift(&chunk->shift, effect);
    if (migration_wire_is_flat(effect)) effect->flags |= MIGRATION_FLAG_FLAT;
}

void migration_chunk_add(struct migration_chunk *chunk, struct effect effect)
{
    convert(chunk, &effect);
    effect_encode(&effect, &chunk->bytes);
    chunk->count++;
    chunk->size += effect_size(&effect);
}

void migration_chunk_add_entry(struct migration_chunk *chunk, struct shard *shard, uint16_t space,
                               const struct keydir_entry *entry)
{
    const struct keydir_info info = keydir_info(entry);
    struct effect effect = {
        .kind = EFFECT_PUT,
        .flags = (uint8_t)(EFFECT_FLAGS_OF(info.type) | (info.is_packed ? EFFECT_FLAG_LZ4 : 0)),
        .space = space,
        .expiry_ms = info.expiry_ms};
    CHECK(!migration_chunk_is_full(chunk));
    if (info.expiry_ms != 0 && key_type_is_string(info.type) && !space_has_elements(space))
        effect.previous_revision = pins_expiry_ms(shard, space_database(space), info.key);
    if (!space_has_elements(space))
        touches_export(shard, space_database(space), info.key, info.revision, &chunk->history);
    const enum err err = info.value_size > SIZE_SOFT
                             ? ERR_AGAIN
                             : store_value_now(shard->store, entry, &effect.value);
    if (err == OK) {
        effect.key = info.key;
        migration_chunk_add(chunk, effect);
    } else if (err == ERR_AGAIN) {
        struct migration_read *read = &chunk->reads[chunk->read_count++];
        read->effect = effect;
        store_read_begin(shard->store, entry,
                         (struct disk_flow){.id = chunk, .is_background = chunk->is_background},
                         &read->read);
        chunk->count++;
        chunk->size += keydir_size_on_disk(&info);
    } else {
        chunk->has_failed = true;
    }
}

bool migration_chunk_add_counters(struct migration_chunk *chunk, struct shard *shard)
{
    uint64_t floor = 0;
    const enum err err = once_timed_export_floor(shard, &floor);
    if (err == ERR_AGAIN) return false;

    const struct keydir_entry *token = keydir_find(store_keys(shard->store), pins_token_key());
    if (token != NULL) migration_chunk_add_entry(chunk, shard, RESERVED_SPACE, token);
    chunk->has_failed |= err != OK;
    if (floor == 0) return true;
    migration_chunk_add(chunk, (struct effect){.kind = EFFECT_PUT,
                                               .key = once_timed_floor_key(),
                                               .value = slice_of(&floor, sizeof floor)});
    return true;
}

static bool is_reading(const struct migration_chunk *chunk)
{
    for (uint32_t i = 0; i < chunk->read_count; i++) {
        if (!chunk->reads[i].read.is_done) return true;
    }
    return false;
}

static void finish_read(struct migration_chunk *chunk, struct shard *shard, struct store_read *read,
                        struct effect effect)
{
    if (store_read_value(read, &effect.value) != OK) {
        store_note_damage(shard->store, read->place.file, read->place.offset, read->op.size);
        chunk->has_failed = true;
        return;
    }
    effect.key = read->key;
    convert(chunk, &effect);
    if (effect.value.size <= SIZE_SOFT) {
        effect_encode(&effect, &chunk->bytes);
        return;
    }
    /* Only the header of a large put has times, so the put is converted without a copy. */
    CHECK(chunk->large.size == 0);
    effect_finish(&effect, read->bytes.data);
    chunk->large = read->bytes;
    read->bytes = (struct buf){0};
}

bool migration_chunk_peek(struct migration_chunk *chunk, struct shard *shard,
                          struct migration_request *request)
{
    if (is_reading(chunk)) return false;
    for (uint32_t i = 0; i < chunk->read_count; i++) {
        finish_read(chunk, shard, &chunk->reads[i].read, chunk->reads[i].effect);
        store_read_close(&chunk->reads[i].read);
    }
    chunk->read_count = 0;
    *request = (struct migration_request){.kind = MIGRATION_CHUNK,
                                          .payload = buf_slice(&chunk->bytes)};
    if (chunk->bytes.size == 0 && chunk->large.size > 0) {
        const uint64_t left = chunk->large.size - chunk->large_offset;
        request->kind = MIGRATION_PIECE;
        request->number = chunk->large_offset;
        request->payload = slice_of(chunk->large.data + chunk->large_offset,
                                    left < SIZE_SOFT ? left : SIZE_SOFT);
    }
    return !chunk->has_failed;
}

uint64_t migration_chunk_consume(struct migration_chunk *chunk,
                                 const struct migration_request *request)
{
    const uint64_t cost = migration_chunk_cost(chunk->count, request->payload.size);
    CHECK(chunk->read_count == 0);
    CHECK(!chunk->has_failed);

    chunk->bytes.size = 0;
    if (request->kind == MIGRATION_PIECE) chunk->large_offset += request->payload.size;
    CHECK(chunk->large_offset <= chunk->large.size);
    chunk->size = chunk->large.size - chunk->large_offset;
    chunk->count = chunk->size > 0;
    if (chunk->count == 0) {
        buf_close(&chunk->large);
        chunk->large_offset = 0;
    }
    return cost;
}

bool migration_chunk_close(struct migration_chunk *chunk, struct disk *disk)
{
    for (; chunk->read_count > 0; chunk->read_count--) {
        struct store_read *read = &chunk->reads[chunk->read_count - 1].read;
        if (!read->is_done) {
            if (disk == NULL) return false;
            disk->wait(disk->context, &read->op);
        }
        store_read_close(read);
    }
    buf_close(&chunk->shift.bytes);
    buf_close(&chunk->bytes);
    buf_close(&chunk->history);
    buf_close(&chunk->large);
    *chunk = (struct migration_chunk){0};
    return true;
}
