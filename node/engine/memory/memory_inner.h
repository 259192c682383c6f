/* memory_inner.h - the elements of memory.promises (memory.h), shared with memory_check.c. */
#ifndef KV_ENGINE_MEMORY_MEMORY_INNER_H
#define KV_ENGINE_MEMORY_MEMORY_INNER_H

#include "node/engine/memory/memory.h"
#include "storage/base/bytes.h"
#include "storage/base/hash.h"

struct promise {
    uint64_t id_hash, size;
    enum promise_kind kind;
};

static inline bool promise_is_of_transaction(const struct promise *promise)
{
    return promise->kind == PROMISE_TRANSACTION || promise->kind == PROMISE_INHERITED;
}

static inline uint64_t promise_hash(struct slice id)
{
    return hash64(id.data, id.size);
}

#endif
