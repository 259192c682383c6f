#include "node/shard/keys_in_flight.h"

#include "node/shard/task_run.h"
#include "node/shard/view.h"
#include "node/shard/write_set.h"

static bool sees_flight(const struct eval *eval)
{
    return !eval->is_local && !eval->is_applied;
}

static bool is_flushed(const struct eval *eval)
{
    return sees_flight(eval) &&
           batches_flushed(&eval->shard->batches, space_of_keys(eval->database)) != 0;
}

void keys_in_flight_begin(struct eval *eval)
{
    if (eval->write_set != NULL) {
        write_set_look_all(eval);
    } else {
        eval_note_count(eval);
        jobs_note_read(eval->shard, eval->database, slice_text(""));
    }
    if (sees_flight(eval) && eval->batch < view_newest_batch(eval->shard))
        eval->batch = view_newest_batch(eval->shard);
}

bool keys_in_flight_has(struct eval *eval, const struct keydir_info *info, enum key_type *type)
{
    const uint16_t space = space_of_keys(eval->database);
    if (is_flushed(eval)) return false;
    if (sees_flight(eval) && batches_find(&eval->shard->batches, space, info->key).is_flying) {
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
struct flying {
    struct eval *eval;
    void (*visit)(void *context, struct slice key, enum key_type type); /* NULL: they are counted */
    void *context;
    int64_t more; /* than are applied */
};

static void meet(void *context, struct slice key)
{
    struct flying *flying = context;
    const struct eval *eval = flying->eval;
    if (reserved_key(key)) return;
    const struct keydir_entry *entry = is_flushed(eval) ? NULL : keydir_find(eval_keys(eval), key);
    const struct item item = view_find(eval->shard, space_of_keys(eval->database), key, false);
    const bool exists = item.exists && !moment_passed(eval->gone, item.expiry_ms);
    flying->more += exists;
    flying->more -= entry != NULL && !moment_passed(eval->gone, keydir_info(entry).expiry_ms);
    if (exists && entry == NULL && flying->visit != NULL)
        flying->visit(flying->context, key, item.type);
}

static void walk_flying(struct flying *flying)
{
    struct eval *eval = flying->eval;
    struct shard *shard = eval->shard;
    if (!sees_flight(eval)) return;
    batches_each(&shard->batches, space_of_keys(eval->database), meet, flying);
    int64_t *left = eval->task != NULL ? &eval->task->units : &shard->budget.work_left;
    *left -= shard->batches.node_count;
}

void keys_in_flight_new_keys(struct eval *eval,
                             void (*visit)(void *context, struct slice key, enum key_type type),
                             void *context)
{
    walk_flying(&(struct flying){.eval = eval, .visit = visit, .context = context});
}

uint64_t keys_in_flight_count(struct eval *eval)
{
    struct keydir *keys = eval_keys(eval);
    struct flying flying = {.eval = eval};
    keys_in_flight_begin(eval);
    walk_flying(&flying);
    if (is_flushed(eval)) return (uint64_t)flying.more;
    return keydir_visible(keys) - keydir_due(keys, eval->gone) + (uint64_t)flying.more;
}
