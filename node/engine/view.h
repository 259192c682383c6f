/* view.h - the applied keys of any space, overlaid with the effects in flight, ignoring expiry. Commands use eval.h. */
#ifndef KV_ENGINE_VIEW_H
#define KV_ENGINE_VIEW_H

#include "node/engine/eval.h"
#include "node/engine/shard.h"
#include "storage/base/check.h"
#include "storage/format/metadata.h"
#include "node/engine/jobs/job_snapshot.h"

/* Returns the item of an applied key. @entry may be NULL. */
static inline struct item view_item(const struct keydir_entry *entry)
{
    if (entry == NULL) return (struct item){0};
    const struct keydir_info info = keydir_info(entry);
    return (struct item){.exists = true,
                         .type = info.type,
                         .expiry_ms = info.expiry_ms,
                         .revision = info.revision,
                         .previous = info.revision,
                         .value = info.inline_value,
                         .has_value = info.is_inline,
                         .is_packed = info.is_packed,
                         .entry = entry};
}

/* The entry of an applied @key; NULL: there is none. A job that reads a snapshot has no guess. */
static inline const struct keydir_entry *view_entry(const struct shard *shard, uint16_t space,
                                                    struct slice key)
{
    const struct keydir_entry *guess = shard->guess;
    if (guess != NULL && shard->guess_space == space &&
        slice_equal_short(keydir_entry_key(guess), key))
        return guess;
    if (shard->snapshot != NULL) return job_snapshot_find(shard, space, key);
    return keydir_find(store_keydir(shard->store, space), key);
}

/* Returns the item of a key that @hit reports as in flight or hidden. */
static inline struct item view_in_flight(const struct shard *shard, uint16_t space,
                                         struct slice key, const struct batch_hit *hit)
{
    if (hit->is_hidden || !hit->exists) return (struct item){.flight = hit->number};
    struct item item = {.exists = true,
                        .type = hit->type,
                        .value = hit->value,
                        .has_value = !hit->is_absent,
                        .is_packed = hit->is_packed,
                        .batch = hit->number};
    if (hit->is_expiry_only) {
        item = view_item(keydir_find(store_keydir(shard->store, space), key));
        CHECK(item.exists);
        item.revision = 0; /* The key has a newer revision; see flight_revision. */
    }
    item.expiry_ms = hit->expiry_ms;
    item.flight = hit->number;
    item.flight_ordinal = hit->ordinal;
    if (hit->index != 0) item.flight_revision = revision_of(hit->index, hit->ordinal);
    item.previous = batch_hit_revision(hit);
    return item;
}

/* @is_applied: ignore effects in flight. item.flight is also set for a key that an effect in flight removes. */
static inline struct item view_find(const struct shard *shard, uint16_t space, struct slice key,
                                    bool is_applied)
{
    if (!is_applied && batches_may_have(&shard->batches, space)) {
        const struct batch_hit hit = batches_find(&shard->batches, space, key);
        if (hit.is_in_flight || hit.is_hidden) return view_in_flight(shard, space, key, &hit);
    }
    return view_item(view_entry(shard, space, key));
}

/* Adds @effect to the open batch. Its previous revision indicates whether the key exists. */
static inline void view_add(struct shard *shard, const struct effect *effect)
{
    batches_add(&shard->batches, effect);
    if (!space_has_elements(effect->space) || effect->key.size < ELEMENT_PREFIX_SIZE) return;
    if (effect->key.data[0] >= ELEMENT_MERGE) return;
    if (effect->kind == EFFECT_DELETE || effect->previous_revision == 0) order_note(shard, effect);
}
/* Like view_add(), but looks up the previous revision. Skips the deletion of a missing key. */
void view_change(struct shard *shard, struct effect effect);
/* The newest batch that has effects. */
static inline uint64_t view_newest_batch(const struct shard *shard)
{
    return shard->batches.open->number - (batches_open_empty(&shard->batches) ? 1 : 0);
}

/* If @key is a collection stored as subkeys, returns its type and @metadata. Otherwise returns KEY_STRING. */
enum key_type view_subkeys(const struct shard *shard, uint16_t space, struct slice key,
                           struct metadata *metadata);

/* A job's command is dispatched again for each slice, which must not take time for each argument. */
static inline bool eval_is_admitted_job(const struct eval *eval)
{
    return eval->count > SHARD_MANY_ARGS && eval->whole == NULL &&
           eval->session->head.task.job != NULL;
}

#endif
