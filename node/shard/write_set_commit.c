/* write_set_commit.c - commits a write set: within one entry if it fits, and otherwise as a large transaction
 * (storage/prewrite.h). */
#include "node/shard/blocking.h"
#include "node/shard/task_run.h"
#include "node/shard/view.h"
#include "node/shard/write_set.h"
#include "storage/store_disk.h"

#define EFFECTS_OFFSET (RECORD_HEADER_SIZE + EFFECT_BODY_HEADER_SIZE)
#define LOCK_UNITS 4u
#define LOCK_DISK_SIZE 256u /* An estimate for a lock, its deletion and their hints. */
#define NOSPACE_TEXT "NOSPACE not enough disk space for this transaction: nothing was changed"

static struct slice effects_of(const struct write_set *write_set)
{
    const struct buf *record = &write_set->batches.open->record;
    return slice_of(record->data + EFFECTS_OFFSET, record->size - EFFECTS_OFFSET);
}

static bool is_large(const struct write_set *write_set)
{
    return write_set->batches.open->effect_count >
               write_set->job->shard->config->entry_effects_max ||
           effects_of(write_set).size > COMMAND_SIZE_MAX;
}

static void check_growth(struct eval *job, const struct growth *growth)
{
    const char *rejection = growth_rejection(job->shard, growth);
    if (rejection == NULL) return;
    growth_reject(job, rejection);
    task_abort(job);
}

/* ---- prewrite -------------------------------------------------------------------------------- */

/* Charges @units, and pauses until the open batch accepts effects. */
static void await_batch(struct eval *job, uint64_t units)
{
    task_work(job, units);
    while (shard_is_full(job->shard)) job_pause(job->job, true);
    if (replica_nospace(job->shard->replica)) task_fail(job, NOSPACE_TEXT);
}

static void put_subkey(struct write_set *write_set, struct effect effect)
{
    struct eval *job = write_set->job;
    const int64_t size = (int64_t)(GROWTH_KEY_SIZE + effect.key.size);
    check_growth(job, &(struct growth){.index_size = size,
                                       .is_staged = true,
                                       .removes = write_set->growth.removes});
    effect.kind = EFFECT_PUT;
    effect.space = space_of_elements(write_set->prewrite.database);
    batches_add(&job->shard->batches, &effect);
    job->batch = job->shard->batches.open->number;
}

static void put_chunks(struct write_set *write_set)
{
    struct eval *job = write_set->job;
    const struct slice effects = effects_of(write_set);
    for (uint64_t at = 0; at < effects.size; at += PREWRITE_CHUNK_SIZE) {
        const uint64_t left = effects.size - at;
        const uint64_t size = left < PREWRITE_CHUNK_SIZE ? left : PREWRITE_CHUNK_SIZE;
        await_batch(job, size / BUDGET_BYTES_PER_UNIT);
        struct effect chunk = {.key = prewrite_chunk_key(&job->shard->element_key,
                                                         &write_set->prewrite.id,
                                                         at / PREWRITE_CHUNK_SIZE),
                               .value = slice_of(effects.data + at, size)};
        eval_pack(job, &chunk);
        put_subkey(write_set, chunk);
    }
}

/* The consumer groups of a stream change without an effect on its key. */
static bool may_be_changed(const struct write_set *write_set, uint32_t database, struct slice key)
{
    const uint16_t space = space_of_keys(database);
    return batches_find(&write_set->batches, space, key).is_flying ||
           view_find(write_set->job->shard, space, key, true).type == KEY_STREAM;
}

static void put_locks(struct write_set *write_set, uint32_t database, const struct keydir *keys)
{
    struct eval *job = write_set->job;
    struct prewrite *prewrite = &write_set->prewrite;
    struct keydir_cursor cursor;
    for (const struct keydir_entry *entry = keydir_seek(keys, (struct slice){0}, &cursor);
         entry != NULL; entry = keydir_next(&cursor)) {
        const struct slice key = keydir_info(entry).key;
        await_batch(job, LOCK_UNITS + key.size / BUDGET_BYTES_PER_UNIT);
        if (!may_be_changed(write_set, database, key)) continue;
        const struct slice lock = prewrite_lock_key(&job->shard->element_key, &prewrite->id,
                                                    database, key);
        struct effect effect = {.key = lock};
        /* Truncated keys may share a lock. */
        if (key.size >= ELEMENT_NAME_SIZE_MAX) {
            effect.previous_revision =
                view_find(job->shard, space_of_elements(prewrite->database), lock, false).previous;
        }
        put_subkey(write_set, effect);
        prewrite->databases |= (uint16_t)(1u << database);
    }
}

void write_set_prepare(struct write_set *write_set)
{
    struct eval *job = write_set->job;
    struct prewrite *prewrite = &write_set->prewrite;
    uint64_t key_count = 0;
    if (!is_large(write_set)) return;
    check_growth(job, &write_set->growth);
    job_stop_timer(job->job);
    /* The subkeys go to a database in which the job has locked keys, because a flush of it then aborts the job. */
    for (uint8_t database = 0; database < SPACE_DATABASES; database++) {
        const struct keydir *keys = job_locked_keys(job->job, database);
        if (keys == NULL) continue;
        prewrite->database = database;
        key_count += keydir_count(keys);
    }
    CHECK(key_count > 0);
    prewrite->size = effects_of(write_set).size;
    /* The roll forward must not run out of space after the commit, and it writes everything a second time. */
    if (!store_fits(job->shard->store, 2 * prewrite->size + key_count * LOCK_DISK_SIZE))
        task_fail(job, NOSPACE_TEXT);
    await_batch(job, 1);
    prewrite->id = gc_new_garbage(job->shard, prewrite->database);
    job_add_shadow(job->job, &prewrite->id);
    put_chunks(write_set);
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        const struct keydir *keys = job_locked_keys(job->job, database);
        if (keys != NULL) put_locks(write_set, database, keys);
    }
    job_await_applied(job->job); /* Nodes look for locks among the applied keys only. */
}

/* ---- commit ---------------------------------------------------------------------------------- */

bool write_set_may_commit(const struct write_set *write_set)
{
    const struct shard *shard = write_set->job->shard;
    return !shard_is_full(shard) && (!is_large(write_set) || shard->jobs.roll_forward == NULL);
}

static void put_commit_record(const struct write_set *write_set)
{
    struct eval *job = write_set->job;
    const struct prewrite *prewrite = &write_set->prewrite;
    uint8_t bytes[PREWRITE_RECORD_SIZE];
    CHECK(prewrite->size == effects_of(write_set).size);
    if (replica_nospace(job->shard->replica)) task_fail(job, NOSPACE_TEXT);
    shard_put_own(job->shard, prewrite_key(), prewrite_encode(prewrite, bytes));
    gc_change_task(job->shard, prewrite->database, EFFECT_DELETE, ELEMENT_GARBAGE, &prewrite->id,
                   (struct slice){0});
}

static void copy_effects(const struct write_set *write_set)
{
    struct eval *job = write_set->job;
    struct shard *shard = job->shard;
    const struct slice effects = effects_of(write_set);
    const uint32_t base = shard->batches.open->effect_count;
    if (!eval_fits_disk(job, effects.size)) task_abort(job);
    for (uint64_t at = 0, size = 0; at < effects.size; at += size) {
        struct effect effect;
        CHECK(effect_decode_trusted(slice_of(effects.data + at, effects.size - at), &effect,
                                    &size) == OK);
        CHECK(effect.kind != EFFECT_FLUSH);
        if (at > 0) effect.flags |= EFFECT_FLAG_JOINED;
        /* The revision is an ordinal in the same entry. */
        if (effect.previous_revision != 0 && revision_index(effect.previous_revision) == 0)
            effect.previous_revision += base;
        view_add(shard, &effect);
        if (!space_has_elements(effect.space))
            blocking_signal(shard, space_database(effect.space), effect.key);
    }
    budget_charge(&shard->budget,
                  write_set->batches.open->effect_count / BUDGET_EFFECTS_PER_COMMAND);
}

void write_set_commit(struct write_set *write_set)
{
    write_set->job->task->is_committed = true;
    if (write_set->batches.open->effect_count == 0) return;
    CHECK(write_set_may_commit(write_set));
    check_growth(write_set->job, &write_set->growth);
    if (is_large(write_set)) {
        put_commit_record(write_set);
    } else {
        copy_effects(write_set);
    }
    write_set->job->batch = write_set->job->shard->batches.open->number;
    write_set->job->wrote = write_set->whole.wrote;
}
