/* host_hash.h - Argon2id on two threads of its own, which begin with the first password: net.hash. */
#ifndef KV_HOST_HOST_HASH_H
#define KV_HOST_HOST_HASH_H

#include <uv.h>

#include "node/users/password.h"

void host_hash_start(uv_loop_t *loop);
/* Keeps @job until it is done, which wakes the loop. */
void host_hash_submit(struct password_work *job);
/* No job is touched any more afterwards. */
void host_hash_stop(void);

#endif
