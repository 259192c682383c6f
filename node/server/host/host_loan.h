/* host_loan.h - the TLS state of a client socket that the main thread has lent to a shard
 * (node/sharding/router/handoff.h).
 *
 * Each of the two threads holds a reference. Only the shard's thread uses the other fields, from the moment that its
 * core adopts the socket until that core releases it. The main thread uses them again when its own core reclaims the
 * socket, which follows a message from the shard. Otherwise the last reference frees the state. */
#ifndef KV_SERVER_HOST_HOST_LOAN_H
#define KV_SERVER_HOST_HOST_LOAN_H

#include <stdatomic.h>

#include "node/server/host/host_tls.h"

struct host_loan {
    _Atomic uint32_t ref_count;
    struct host_tls *tls;
    struct buf records; /* What the shard has encrypted, and the kernel has not taken. */
};

/* Takes @tls, and gives two references. Returns NULL for NULL. */
struct host_loan *host_loan_create(struct host_tls *tls);
void host_loan_release(struct host_loan *loan); /* Accepts NULL. */

#endif
