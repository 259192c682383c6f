/* eval_inner.h - what the source files of eval.h share. */
#ifndef KV_ENGINE_EVAL_INNER_H
#define KV_ENGINE_EVAL_INNER_H

#include "node/engine/eval.h"

/* The reply of @eval waits until @batch is applied. */
static inline void eval_saw(struct eval *eval, uint64_t batch)
{
    if (batch > eval->batch) eval->batch = batch;
}

/* The flag for the next effect. All but the first are marked, so that change feeds deliver them together. */
uint8_t eval_joined(const struct eval *eval);
/* Checks the budget for values and the output buffer limits before @size bytes are read. False: as eval_value(). */
bool eval_may_read(struct eval *eval, uint64_t size);
/* Call when the clock is past the expiry of @key. */
void eval_expire_found(struct eval *eval, struct slice key, const struct keydir_entry *entry,
                       uint64_t previous, uint64_t expiry_ms);

#endif
