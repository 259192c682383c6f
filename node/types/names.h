/* names.h - a set of byte strings, copied into the memory of a task (node/engine/jobs/task.h). */
#ifndef KV_TYPES_NAMES_H
#define KV_TYPES_NAMES_H

#include "node/engine/jobs/task.h"

/* To initialize, set eval and zero the rest. */
struct names {
    struct eval *eval;
    const struct name **slots; /* Open addressing; at most half of the slots are used. */
    uint64_t slot_count;       /* 0, or a power of two */
    uint64_t count;
    uint64_t seed;
};

bool names_add(struct names *names, struct slice bytes); /* False if already present. */
bool names_have(const struct names *names, struct slice bytes);

#endif
