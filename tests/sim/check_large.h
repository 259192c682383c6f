/* check_large.h - checks the large transactions (storage/prewrite.h) in the committed log.
 *
 * The model rebuilds each write set from its chunks. From the commit record to the end of the roll forward, the rolled
 * effects must be those of the write set, in order and once each, and no other effect may touch its keys, its chunks
 * or its locks. The other models receive the write set at the commit record, and ignore the rolled effects. */
#ifndef KV_TESTS_SIM_CHECK_LARGE_H
#define KV_TESTS_SIM_CHECK_LARGE_H

#include "storage/format/effect.h"
#include "storage/format/record.h"
#include "storage/prewrite.h"

struct sim;
struct sim_shard;

struct check_large {
    struct buf prewrites;   /* Those that have no commit record so far. */
    struct buf write_set;   /* Of the newest commit record. */
    struct prewrite record; /* The offset is that of the next effect to be rolled. */
    uint64_t term;          /* Of the commit record. */
    bool is_rolling;
    bool is_extended; /* The write set has outlasted an outage (node/engine/extension.h). */
};

/* Call for each effect of the committed log, in order. */
void check_large_effect(struct sim *sim, struct sim_shard *shard, const struct record *record,
                        const struct effect *effect);
/* In a write set that has outlasted an outage: true if @effect may be an extension that precedes @written. */
static inline bool check_large_is_extension(const struct effect *effect,
                                            const struct effect *written)
{
    return effect->kind == EFFECT_EXPIRE_AT && effect->expiry_ms != 0 &&
           (written->kind != effect->kind || written->expiry_ms != effect->expiry_ms);
}
/* Reads the effect at *@offset of the newest write set, and advances the offset. False at the end. */
bool check_large_next(const struct check_large *model, uint64_t *offset, struct effect *effect);
/* Returns the write set of the prewrite @id, which has no commit record yet. Empty if a part was reclaimed. */
struct slice check_large_prewrite(const struct check_large *model, const struct element_id *id);
/* In a healthy cluster without new transactions: the roll forward must end, and no chunk or lock may remain. */
void check_large_finish(struct sim *sim);
/* Instead, for a cluster that stays down: counts the committed writes that are not rolled forward yet as logged. */
void check_large_abandon(struct sim *sim);
void check_large_close(struct check_large *model);

#endif
