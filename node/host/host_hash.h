/* host_hash.h - implements net.hash: Argon2id on two dedicated threads, which start with the first password. */
#ifndef KV_HOST_HOST_HASH_H
#define KV_HOST_HOST_HASH_H

#include <uv.h>

#include "node/users/password.h"

void host_hash_start(uv_loop_t *loop);
/* Keeps @job until it completes. Completion wakes the event loop. */
void host_hash_submit(struct password_work *job);
/* No job is accessed after this function returns. */
void host_hash_stop(void);

#endif
