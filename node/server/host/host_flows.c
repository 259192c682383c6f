#include "node/server/host/host_flows.h"

#include "storage/base/check.h"
#include "storage/base/mem.h"

struct flow {
    struct hashtable_node node;
    struct list link;
    void *owner;
    struct disk_op *first, *last; /* Never NULL. */
};

static uint64_t hash_of(const struct disk_op *op)
{
    return (uintptr_t)op->flow.id * UINT64_C(0x9e3779b97f4a7c15) >> 32;
}

static struct flow *find(const struct host_flows *flows, const void *owner,
                         const struct disk_op *op)
{
    const uint64_t hash = hash_of(op);
    HASHTABLE_EACH(struct flow, flow, &flows->table, hash, node) {
        if (flow->owner == owner && flow->first->flow.id == op->flow.id) return flow;
    }
    return NULL;
}

void host_flows_init(struct host_flows *flows)
{
    *flows = (struct host_flows){.table = hashtable_of(flows->buckets, HOST_FLOWS_BUCKETS)};
    list_init(&flows->ring);
}

void host_flows_push(struct host_flows *flows, void *owner, struct disk_op *op)
{
    struct flow *flow = find(flows, owner, op);
    op->next = NULL;
    if (flow != NULL) {
        flow->last->next = op;
        flow->last = op;
        return;
    }

    flow = mem_alloc(sizeof *flow);
    *flow = (struct flow){.owner = owner, .first = op, .last = op};
    hashtable_link(&flows->table, &flow->node, hash_of(op));
    list_append(&flows->ring, &flow->link);
}

bool host_flows_contains(const struct host_flows *flows, const void *owner,
                         const struct disk_op *op)
{
    const struct flow *flow = find(flows, owner, op);
    const struct disk_op *at = flow != NULL ? flow->first : NULL;
    while (at != NULL && at != op) at = at->next;
    return at != NULL;
}

const struct disk_op *host_flows_peek(const struct host_flows *flows)
{
    return list_empty(&flows->ring) ? NULL : LIST_ITEM(flows->ring.next, struct flow, link)->first;
}

struct disk_op *host_flows_pop(struct host_flows *flows, void **owner)
{
    CHECK(!list_empty(&flows->ring));
    struct flow *flow = LIST_ITEM(flows->ring.next, struct flow, link);
    struct disk_op *op = flow->first;
    *owner = flow->owner;

    list_remove(&flow->link);
    if (op->next != NULL) {
        flow->first = op->next;
        list_append(&flows->ring, &flow->link);
    } else {
        hashtable_unlink(&flows->table, &flow->node);
        mem_free(flow);
    }
    return op;
}
