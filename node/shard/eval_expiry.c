/* eval_expiry.c - lazy expiry: what a command does when it meets an expired key or field. See eval.h. */
#include "node/shard/eval_inner.h"
#include "node/shard/ownership_guard.h"
#include "node/shard/shard.h"
#include "node/shard/write_set.h"

#define EXPIRED_EFFECTS_MAX 24576u /* Expired keys that reads may still delete in one batch. */

static bool has_capacity_to_expire(const struct batches *batches)
{
    return batches->open->effect_count < EXPIRED_EFFECTS_MAX &&
           batches_open_size(batches) < BATCH_SIZE_SOFT + MIB;
}

/* A job pauses expiry, so the stamp of the next entry does not say that the key is gone. True: the command waits. */
static COLD bool waits_to_expire(struct eval *eval, struct slice key, uint64_t expiry_ms)
{
    struct shard *shard = eval->shard;
    struct jobs *jobs = &shard->jobs;
    const bool is_stamped = moment_passed(moment_of(jobs->paused_ms, shard->expiry.offset_ms),
                                          expiry_ms);
    if (!jobs_pause_expiry(jobs, space_database(eval_space(eval, key)), key, expiry_ms) &&
        (is_stamped || has_capacity_to_expire(&shard->batches)))
        return false;
    jobs_make_wait(jobs);
    return true;
}

/* The transaction that has locked the expired @key may renew it, so the command must not report it as gone. */
static COLD void await_transaction(struct eval *eval, struct slice key)
{
    struct shard *shard = eval->shard;
    if (eval->write_set != NULL) return; /* The part is stale, and waits for the lock. */
    if (shard->jobs.running == NULL && shard->intents.databases != 0) {
        ownership_note_intent(eval, key);
    } else {
        jobs_make_wait(&shard->jobs);
    }
}

/* The clock says that the key is gone. The delete goes into the log, so that no later leader, whose clock may be
 * behind, can show the key again: the reply waits for it. Any entry would do, its stamp is what counts. */
static void expire_now(struct eval *eval, struct slice key, uint64_t revision, uint64_t expiry_ms)
{
    struct shard *shard = eval->shard;
    const struct effect effect = {.kind = EFFECT_DELETE,
                                  .flags = (uint8_t)(EFFECT_FLAG_EXPIRED | eval_joined(eval)),
                                  .space = eval_space(eval, key),
                                  .expiry_ms = expiry_ms,
                                  .previous_revision = revision,
                                  .key = key};
    if (!eval->is_local && shard->jobs.paused_ms != 0 && waits_to_expire(eval, key, expiry_ms))
        return;
    const bool deletes = !eval->is_local && has_capacity_to_expire(&shard->batches);
    if (deletes ? !gc_remove(shard, &effect)
                : gc_is_protected(shard, space_database(effect.space), key)) {
        await_transaction(eval, key);
        return;
    }
    shard->expired_count += deletes;
    if (!eval->is_local) eval_saw(eval, shard->batches.open->number);
}

/* True if the intent on @key is still applied. Its resolution, in flight, has the transaction's earlier time. */
static bool is_being_resolved(struct eval *eval, struct slice key)
{
    return !eval->is_local && eval->write_set == NULL && eval->shard->intents.databases != 0 &&
           intents_block(eval, key);
}

void eval_note_expired(struct eval *eval, const struct keydir_info *info)
{
    const struct batch_hit hit = batches_find(&eval->shard->batches, eval_space(eval, info->key),
                                              info->key);
    if (hit.is_flying && is_being_resolved(eval, info->key)) {
        await_transaction(eval, info->key);
    } else if (!eval->is_local && (hit.is_flying || hit.is_hidden)) {
        eval_saw(eval, hit.number); /* Whatever is in flight carries a stamp that is late enough. */
    } else if (eval->write_set != NULL) {
        write_set_note_expired(eval, info);
    } else {
        expire_now(eval, info->key, info->revision, info->expiry_ms);
    }
}

NOINLINE void eval_expire_found(struct eval *eval, struct slice key,
                                const struct keydir_entry *entry, uint64_t previous,
                                uint64_t expiry_ms)
{
    if (eval->is_applied) {
        const struct keydir_info info = keydir_info(entry);
        eval_note_expired(eval, &info);
    } else {
        expire_now(eval, key, previous, expiry_ms);
    }
}

bool eval_expire_fields(struct eval *eval, struct slice key)
{
    struct shard *shard = eval->shard;
    if (eval->is_local || eval->is_applied || !has_capacity_to_expire(&shard->batches))
        return false;
    if (jobs_is_locked(shard, shard->jobs.running, eval->database, key)) return false;
    gc_fields(shard, eval->database, key, eval->gone, eval_joined(eval));
    return true;
}

void eval_note_count(struct eval *eval)
{
    struct jobs *jobs = &eval->shard->jobs;
    if (!eval->is_local && jobs_pause_expiry_in(jobs, eval->database)) jobs_make_wait(jobs);
    if (jobs->running == NULL && intents_lock_expired(eval->shard, eval->database, eval->gone))
        ownership_note_intent(eval, (struct slice){0});
}
