/* host_flows.h - a queue of disk operations that is FIFO within a flow (struct disk_flow) and round-robin among flows.
 * It is not thread-safe. */
#ifndef KV_SERVER_HOST_HOST_FLOWS_H
#define KV_SERVER_HOST_HOST_FLOWS_H

#include "storage/base/hashtable.h"
#include "storage/disk.h"

#define HOST_FLOWS_BUCKETS 1024u

struct host_flows {
    struct list ring; /* The flows that have operations. The first is served next. */
    struct hashtable table;
    struct hashtable_node *buckets[HOST_FLOWS_BUCKETS];
};

/* An empty queue holds no memory. */
void host_flows_init(struct host_flows *flows);
/* Keeps @op. The flows of different owners are distinct. */
void host_flows_push(struct host_flows *flows, void *owner, struct disk_op *op);
bool host_flows_contains(const struct host_flows *flows, const void *owner,
                         const struct disk_op *op);
/* The operation that is served next, or NULL. */
const struct disk_op *host_flows_peek(const struct host_flows *flows);
/* Removes that operation, which must exist. */
struct disk_op *host_flows_pop(struct host_flows *flows, void **owner);

#endif
