/* router_batch.h - runs consecutive pipelined commands for several shards as one cross-shard transaction.
 *
 * In connection order, each change of shard would otherwise wait for a commit. A batch has the arguments of an EXEC
 * (node/commands/multi/txn.h). Once the header of its reply is read, the elements are the ordinary replies to its
 * requests. If it is rejected, as by a leader of release 0.3, the requests are sent one by one and get their own
 * errors. Reads alone form a batch only if they cannot be validated (router_reads.h). */
#ifndef KV_SHARDING_ROUTER_ROUTER_BATCH_H
#define KV_SHARDING_ROUTER_ROUTER_BATCH_H

#include "node/commands/call.h"
#include "node/session/pending.h"

struct router_client;

/* Whether a request may be part of a batch. */
enum router_batching {
    BATCHING_NEVER,
    BATCHING_ALLOWED,
    BATCHING_READ,          /* It may also be validated (router_reads.h). */
    BATCHING_DIVIDED,       /* It has keys in several shards, and may only be validated. */
    BATCHING_DIVIDED_ALONE, /* The same, but not together with other requests. */
};

static inline bool router_batch_is_divided(const struct pending_request *request)
{
    return request->batching >= BATCHING_DIVIDED;
}

/* The keys of @call must be in one shard. */
enum router_batching router_batch_classify(const struct router_client *client,
                                           const struct call *call);
/* Appends the arguments that stand for the command @bytes in a transaction, and returns their number. */
uint32_t router_batch_put_part(struct slice bytes, struct buf *out);
/* Requires that no request is sent. Returns false if the first ones do not form a batch. */
bool router_batch_send(struct router_client *client);
/* Takes the header of the batch's reply, or its error. */
void router_batch_receive(struct router_client *client, struct slice reply);

#endif
