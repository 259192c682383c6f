#include "tests/sim/check_large.h"

#include <inttypes.h>

#include "node/engine/extension.h"
#include "storage/format/compress.h"
#include "storage/format/metadata.h"
#include "storage/store.h"
#include "tests/sim/sim.h"

#define FINISH_MS 10000u

struct uncommitted {
    struct element_id id;
    uint32_t database;
    struct buf chunks;
    bool is_reclaimed; /* At least one of its subkeys is gone. */
};

static void fail(struct sim *sim, const struct record *record, const struct effect *effect,
                 const char *what)
{
    sim_fail(sim, "large: entry %" PRIu64 " %s: %s of %.*s in space %u", record->index, what,
             effect_word(effect), space_has_elements(effect->space) ? 0 : (int)effect->key.size,
             (const char *)effect->key.data, effect->space);
}

bool check_large_next(const struct check_large *model, uint64_t *offset, struct effect *effect)
{
    const struct buf *bytes = &model->write_set;
    uint64_t size = 0;
    if (*offset >= bytes->size) return false;
    CHECK(effect_decode_trusted(slice_of(bytes->data + *offset, bytes->size - *offset), effect,
                                &size) == OK);
    *offset += size;
    return true;
}

/* ---- prewrite and commit --------------------------------------------------------------------- */

static bool is_chunk_or_lock(uint16_t space, struct slice key)
{
    const struct prewrite intents = intent_key_locks(0);
    return space_has_elements(space) && key.size > ELEMENT_PREFIX_SIZE &&
           memcmp(key.data, intents.id.bytes, ELEMENT_ID_SIZE) != 0 &&
           key.data[0] < ELEMENT_MERGE &&
           (key.data[ELEMENT_ID_SIZE] == ELEMENT_CHUNK ||
            key.data[ELEMENT_ID_SIZE] == ELEMENT_LOCK);
}

static uint64_t uncommitted_count(const struct check_large *model)
{
    return model->prewrites.size / sizeof(struct uncommitted);
}

static struct uncommitted *uncommitted_at(const struct check_large *model, uint64_t at)
{
    return (struct uncommitted *)model->prewrites.data + at;
}

static struct uncommitted *find(const struct check_large *model, const struct element_id *id)
{
    for (uint64_t i = 0; i < uncommitted_count(model); i++) {
        if (element_id_equal(&uncommitted_at(model, i)->id, id)) return uncommitted_at(model, i);
    }
    return NULL;
}

struct slice check_large_prewrite(const struct check_large *model, const struct element_id *id)
{
    const struct uncommitted *prewrite = find(model, id);
    if (prewrite == NULL || prewrite->is_reclaimed) return (struct slice){0};
    return buf_slice(&prewrite->chunks);
}

static void take_subkey(struct sim *sim, struct check_large *model, const struct record *record,
                        const struct effect *effect)
{
    const struct uncommitted fresh = {.id = element_id_at(effect->key.data),
                                      .database = space_database(effect->space)};
    if (effect->kind == EFFECT_PUT && find(model, &fresh.id) == NULL)
        buf_append(&model->prewrites, &fresh, sizeof fresh);
    struct uncommitted *prewrite = find(model, &fresh.id);
    if (prewrite == NULL) return;
    prewrite->is_reclaimed |= effect->kind != EFFECT_PUT;
    if (effect->kind != EFFECT_PUT || effect->key.data[ELEMENT_ID_SIZE] != ELEMENT_CHUNK) return;
    if (element_number(effect->key.data + ELEMENT_PREFIX_SIZE) * PREWRITE_CHUNK_SIZE !=
        prewrite->chunks.size)
        fail(sim, record, effect, "has a chunk out of order");
    struct buf raw = {0};
    const bool is_packed = (effect->flags & EFFECT_FLAG_LZ4) != 0;
    if (is_packed) CHECK(compress_unpack(effect->value, &raw) == OK);
    const struct slice chunk = is_packed ? buf_slice(&raw) : effect->value;
    buf_append(&prewrite->chunks, chunk.data, chunk.size);
    buf_close(&raw);
}

static void take_commit(struct sim *sim, struct check_large *model, const struct record *record,
                        const struct effect *effect)
{
    if (model->is_rolling || !prewrite_decode(effect->value, &model->record)) {
        fail(sim, record, effect, "has a second or malformed commit record");
        return;
    }
    struct uncommitted *prewrite = find(model, &model->record.id);
    if (prewrite == NULL || prewrite->is_reclaimed || model->record.offset != 0 ||
        prewrite->chunks.size != model->record.size) {
        fail(sim, record, effect, "commits an incomplete prewrite");
        return;
    }
    buf_close(&model->write_set);
    model->write_set = prewrite->chunks;
    *prewrite = *uncommitted_at(model, uncommitted_count(model) - 1);
    model->prewrites.size -= sizeof *prewrite;
    model->is_rolling = true;
    model->term = record->term;
    sim->counts.large_committed++;
}

/* ---- roll forward ---------------------------------------------------------------------------- */

/* The roll forward may mark the metadata of a collection as untold. */
static bool is_same_value(const struct effect *written, const struct effect *rolled)
{
    struct metadata metadata;
    struct buf marked = {0};
    if (slice_equal(written->value, rolled->value)) return true;
    if (!key_type_is_collection(effect_type(written)) || space_has_elements(written->space) ||
        !metadata_decode(written->value, &metadata))
        return false;
    metadata.flags = (uint8_t)((metadata.flags & ~METADATA_FRESH) | METADATA_UNTOLD);
    metadata_encode(&metadata, &marked);
    const bool is_same = slice_equal(buf_slice(&marked), rolled->value);
    buf_close(&marked);
    return is_same;
}

static bool is_same_key(const struct effect *a, const struct effect *b)
{
    return a->space == b->space && slice_equal(a->key, b->key);
}

static bool is_same(const struct effect *written, const struct effect *rolled)
{
    return written->kind == rolled->kind && is_same_key(written, rolled) &&
           ((written->flags ^ rolled->flags) & ~(EFFECT_FLAG_JOINED | EFFECT_FLAG_ROLLED)) == 0 &&
           written->expiry_ms == rolled->expiry_ms && is_same_value(written, rolled);
}

/* The server deletes its own keys regardless of locks, and such a delete is not rolled forward once more. */
static void skip_redundant_deletes(struct sim_shard *shard, const struct effect *rolled)
{
    struct check_large *model = &shard->large;
    struct effect written;
    struct prewrite slice_end = model->record;
    const bool ends_slice = prewrite_is_record(rolled) &&
                            prewrite_decode(rolled->value, &slice_end);
    for (uint64_t next = model->record.offset; check_large_next(model, &next, &written);) {
        if (ends_slice && next > slice_end.offset) return;
        const struct keydir *keys = shard->past.keys[written.space];
        if (written.kind != EFFECT_DELETE || !effect_is_internal(&written) ||
            is_same(&written, rolled) || keys == NULL || keydir_find(keys, written.key) != NULL)
            return;
        model->record.offset = next;
    }
}

static void take_rolled(struct sim *sim, struct sim_shard *shard, const struct record *record,
                        const struct effect *effect)
{
    struct check_large *model = &shard->large;
    struct effect written = {0};
    uint8_t bytes[PREWRITE_RECORD_SIZE];
    skip_redundant_deletes(shard, effect);
    const bool is_complete = model->record.offset == model->record.size;
    if (!model->is_rolling) {
        fail(sim, record, effect, "rolls forward without a commit record");
    } else if (!prewrite_is_record(effect)) {
        uint64_t next = model->record.offset;
        const bool has_next = check_large_next(model, &next, &written);
        if (model->is_extended && check_large_is_extension(effect, &written)) return;
        model->record.offset = next;
        if (!has_next || !is_same(&written, effect))
            fail(sim, record, effect, "rolls an effect that is not next in the write set");
    } else if (prewrite_is_end(effect)) {
        if (!is_complete) fail(sim, record, effect, "ends the roll forward early");
        model->is_rolling = false;
        sim->counts.large_inherited += record->term != model->term;
    } else if (is_complete || !slice_equal(effect->value, prewrite_encode(&model->record, bytes))) {
        fail(sim, record, effect, "has a commit record with the wrong offset");
    }
}

/* Subkeys that are already rolled may be garbage, so only those that are still to come are protected. */
static bool disturbs(const struct check_large *model, const struct effect *effect)
{
    struct effect written;
    const bool is_flush = effect->kind == EFFECT_FLUSH;
    const uint32_t database = space_database(effect->space);
    if (model->is_extended && effect->kind == EFFECT_EXPIRE_AT && effect->expiry_ms != 0)
        return false;
    if (is_flush ? database == model->record.database : prewrite_is_record(effect)) return true;
    if (is_chunk_or_lock(effect->space, effect->key))
        return memcmp(effect->key.data, model->record.id.bytes, ELEMENT_ID_SIZE) == 0;
    uint64_t offset = space_has_elements(effect->space) ? model->record.offset : 0;
    while (check_large_next(model, &offset, &written)) {
        if (is_flush ? space_database(written.space) == database : is_same_key(&written, effect))
            return true;
    }
    return false;
}

void check_large_effect(struct sim *sim, struct sim_shard *shard, const struct record *record,
                        const struct effect *effect)
{
    struct check_large *model = &shard->large;
    if (!effect_is_change(effect->kind)) return;
    if (slice_equal(effect->key, slice_of(EXTENSION_PREFIX, sizeof EXTENSION_PREFIX - 1)))
        model->is_extended = effect->kind == EFFECT_PUT;
    if ((effect->flags & EFFECT_FLAG_ROLLED) != 0) {
        take_rolled(sim, shard, record, effect);
    } else if (prewrite_is_commit(effect)) {
        take_commit(sim, model, record, effect);
    } else if (model->is_rolling && disturbs(model, effect)) {
        fail(sim, record, effect, "interferes with a roll forward");
    } else if (is_chunk_or_lock(effect->space, effect->key)) {
        take_subkey(sim, model, record, effect);
    }
    for (uint64_t i = 0; effect->kind == EFFECT_FLUSH && i < uncommitted_count(model); i++) {
        struct uncommitted *prewrite = uncommitted_at(model, i);
        prewrite->is_reclaimed |= prewrite->database == space_database(effect->space);
    }
}

/* ---- the end of a run ------------------------------------------------------------------------ */

static bool is_store_clean(struct store *store)
{
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        struct keydir_cursor cursor;
        const uint16_t space = space_of_elements(database);
        for (const struct keydir_entry *entry =
                 keydir_seek(store_keydir(store, space), (struct slice){0}, &cursor);
             entry != NULL; entry = keydir_next(&cursor)) {
            if (is_chunk_or_lock(space, keydir_info(entry).key)) return false;
        }
    }
    return !store_has_commit_record(store);
}

static bool is_clean(struct sim *sim)
{
    for (uint32_t id = 0; id < SIM_SHARDS_MAX; id++) {
        const struct sim_node *leader = sim_shard_leader(sim, id);
        if (leader != NULL && !is_store_clean(core_store(leader->core))) return false;
    }
    return sim_leader(sim) != UINT32_MAX;
}

void check_large_finish(struct sim *sim)
{
    if (!sim_run_until_true(sim, FINISH_MS, is_clean))
        sim_fail(sim, "large: a commit record, a chunk or a lock remains in a healthy cluster");
    for (uint32_t i = 0; i < sim->shard_count; i++)
        sim->counts.large_aborted += uncommitted_count(&sim->shards[i].large);
}

void check_large_abandon(struct sim *sim)
{
    for (uint32_t i = 0; i < sim->shard_count; i++) {
        struct sim_shard *shard = &sim->shards[i];
        if (!shard->large.is_rolling || shard->past.has_gap) continue;
        uint64_t offset = shard->large.record.offset;
        for (struct effect effect; check_large_next(&shard->large, &offset, &effect);)
            check_log_written(sim, shard, &effect);
    }
}

void check_large_close(struct check_large *model)
{
    for (uint64_t i = 0; i < uncommitted_count(model); i++)
        buf_close(&uncommitted_at(model, i)->chunks);
    buf_close(&model->prewrites);
    buf_close(&model->write_set);
}
