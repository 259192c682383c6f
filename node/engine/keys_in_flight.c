#include "node/engine/keys_in_flight.h"

#include "node/engine/jobs/task_run.h"
#include "node/engine/jobs/write_set.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/engine/view.h"

#define COUNT_STEP 64u

static bool sees_in_flight(const struct eval *eval)
{
    return !eval->is_local && !eval->is_applied;
}

static bool is_flushed(const struct eval *eval)
{
    return sees_in_flight(eval) &&
           batches_flushed(&eval->shard->batches, space_of_keys(eval->database)) != 0;
}

void keys_in_flight_begin(struct eval *eval)
{
    if (eval->write_set != NULL) {
        write_set_lock_database(eval);
    } else {
        eval_note_count(eval);
        jobs_note_read(eval->shard, eval->database, slice_text(""));
    }
    if (sees_in_flight(eval) && eval->batch < view_newest_batch(eval->shard))
        eval->batch = view_newest_batch(eval->shard);
}

bool keys_in_flight_has(struct eval *eval, const struct keydir_info *info, enum key_type *type)
{
    const uint16_t space = space_of_keys(eval->database);
    if (is_flushed(eval)) return false;
    if (sees_in_flight(eval) &&
        batches_find(&eval->shard->batches, space, info->key).is_in_flight) {
        const struct item item = view_find(eval->shard, space, info->key, false);
        *type = item.type;
        return item.exists && !moment_passed(eval->gone, item.expiry_ms);
    }
    *type = info->type;
    if (!moment_passed(eval->gone, info->expiry_ms)) return true;
    eval_note_expired(eval, info);
    return false;
}

/* A walk over the keys in flight. */
struct walk {
    struct eval *eval;
    /* NULL: only count the keys. */
    void (*visit)(void *context, struct slice key, enum key_type type);
    void *context;
    int64_t count_delta; /* Key count minus the applied key count. */
};

static void visit_key(void *context, struct slice key)
{
    struct walk *walk = context;
    const struct eval *eval = walk->eval;
    if (reserved_key(key) || ownership_is_foreign(eval->shard, eval->database, key)) return;
    const struct keydir_entry *entry = is_flushed(eval) ? NULL : keydir_find(eval_keys(eval), key);
    const struct item item = view_find(eval->shard, space_of_keys(eval->database), key, false);
    const bool exists = item.exists && !moment_passed(eval->gone, item.expiry_ms);
    walk->count_delta += exists;
    walk->count_delta -= entry != NULL && !moment_passed(eval->gone, keydir_info(entry).expiry_ms);
    if (exists && entry == NULL && walk->visit != NULL) walk->visit(walk->context, key, item.type);
    /* A write set does not change while its part is paused. */
    if (eval->write_set != NULL && eval->task != NULL) task_work(walk->eval, 1);
}

static void walk_in_flight(struct walk *walk)
{
    struct eval *eval = walk->eval;
    struct shard *shard = eval->shard;
    if (!sees_in_flight(eval)) return;
    batches_each(&shard->batches, space_of_keys(eval->database), visit_key, walk);
    int64_t *left = eval->task != NULL ? &eval->task->units : &shard->work.work_left;
    if (eval->write_set == NULL || eval->task == NULL) *left -= shard->batches.node_count;
}

void keys_in_flight_new_keys(struct eval *eval,
                             void (*visit)(void *context, struct slice key, enum key_type type),
                             void *context)
{
    walk_in_flight(&(struct walk){.eval = eval, .visit = visit, .context = context});
}

static bool is_owned(const struct eval *eval, struct slice key)
{
    return !reserved_key(key) && !ownership_is_foreign(eval->shard, eval->database, key);
}

static void list_key(void *keys, struct slice key, enum key_type type)
{
    (void)type;
    buf_sized(keys, key);
}

static void list_entry(void *context, const struct keydir_entry *entry)
{
    const struct walk *walk = context;
    if (is_owned(walk->eval, keydir_entry_key(entry)))
        buf_sized(walk->context, keydir_entry_key(entry));
}

uint64_t keys_in_flight_list(struct eval *eval, uint64_t cursor, uint64_t count, struct buf *keys)
{
    struct walk walk = {.eval = eval, .visit = list_key, .context = keys};
    if (cursor == 0) walk_in_flight(&walk);
    return keydir_scan(eval_keys(eval), cursor, count, list_entry, &walk);
}

static void count_entry(void *context, const struct keydir_entry *entry)
{
    struct walk *walk = context;
    const struct keydir_info info = keydir_info(entry);
    walk->count_delta += is_owned(walk->eval, info.key) &&
                         !moment_passed(walk->eval->gone, info.expiry_ms);
}

static uint64_t count_among_foreign(struct walk *walk)
{
    uint64_t cursor = 0;
    do {
        task_work(walk->eval, COUNT_STEP);
        cursor = keydir_scan(eval_keys(walk->eval), cursor, COUNT_STEP, count_entry, walk);
    } while (cursor != 0);
    return (uint64_t)walk->count_delta;
}

uint64_t keys_in_flight_count(struct eval *eval)
{
    struct keydir *keys = eval_keys(eval);
    struct walk walk = {.eval = eval};
    keys_in_flight_begin(eval);
    walk_in_flight(&walk);
    if (is_flushed(eval)) return (uint64_t)walk.count_delta;
    if (ownership_has_foreign_keys(eval->shard, eval->database)) return count_among_foreign(&walk);
    return keydir_visible(keys) - keydir_due(keys, eval->gone) + (uint64_t)walk.count_delta;
}
