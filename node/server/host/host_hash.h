/* host_hash.h - implements net.hash: Argon2id on two dedicated threads, which start with the first password. */
#ifndef KV_SERVER_HOST_HOST_HASH_H
#define KV_SERVER_HOST_HOST_HASH_H

#include <uv.h>

#include "node/session/password.h"

#define HOST_HASH_THREADS 2u

struct host_hash {
    uv_async_t async;
    uv_mutex_t mutex;
    uv_cond_t work;
    uv_thread_t threads[HOST_HASH_THREADS];
    uint32_t thread_count;
    struct password_work *first, *last; /* queued jobs */
    struct password_work *computed;     /* completed jobs not yet seen by the event loop */
    bool is_stopping;
};

void host_hash_start(struct host_hash *pool, uv_loop_t *loop);
/* Keeps @job until it completes. Completion wakes the event loop. */
void host_hash_submit(struct host_hash *pool, struct password_work *job);
/* No job is accessed after this function returns. */
void host_hash_stop(struct host_hash *pool);

#endif
