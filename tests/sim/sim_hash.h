/* sim_hash.h - net.hash for cores under test: done at once, and cheap. */
#ifndef KV_TESTS_SIM_SIM_HASH_H
#define KV_TESTS_SIM_SIM_HASH_H

#include "node/session/password.h"
#include "storage/base/bytes.h"
#include "storage/base/hash.h"

static inline void sim_hash(void *context, struct password_work *job)
{
    (void)context;
    put_u64(job->hash, hash64_seeded(job->plain, job->size, get_u64(job->salt)));
    job->is_done = true;
}

#endif
