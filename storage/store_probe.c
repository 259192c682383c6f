#include "storage/store_probe.h"

#include "storage/store_inner.h"

#define CONCURRENT_READS 4u       /* On a slow disk, further reads wait in the I/O scheduler. */
#define REQUEST_SIZE (128u * KIB) /* A longer read counts as several. */
#define QUEUE_CHECK_MS 100u
#define SLOWEST_BYTES_PER_MS (4u * KIB)

static uint64_t queue_depth(const struct store *store)
{
    const struct list *at = store->reads.next;
    uint64_t depth = 0;
    for (uint32_t i = 0; i < CONCURRENT_READS && at != &store->reads; i++, at = at->next)
        depth += 1 + LIST_ITEM(at, const struct store_read, link)->op.size / REQUEST_SIZE;
    return depth;
}

/* Clients that saturate this disk would saturate that of the next leader too, so their share does not count. */
static void probe_done(struct disk_op *op)
{
    struct store *store = op->owner;
    struct store_probe *probe = &store->probe;
    const uint64_t depth = queue_depth(store);
    probe->is_pending = false;
    probe->has_error = op->result == ERR_IO;
    probe->read_us = op->elapsed_us / (1 + (depth > probe->depth ? depth : probe->depth)) + 1;
}

void store_probe_begin(struct store *store, uint64_t now_ms)
{
    struct store_probe *probe = &store->probe;
    if (probe->is_pending || store->ballot.file < 0) return;

    probe->is_pending = true;
    probe->first_ms = now_ms;
    probe->depth = queue_depth(store);
    probe->op = (struct disk_op){.kind = DISK_READ,
                                 .lane = DISK_LANE_READ,
                                 .file = -1,
                                 .name = store->ballot.name,
                                 .is_probe = true,
                                 .done = probe_done,
                                 .owner = store};
    store->config.disk->submit(store->config.disk->context, &probe->op);
}

/* Only the oldest read is timed, so that a long queue that makes progress does not count. The I/O scheduler may serve
 * thousands of other sessions before that read, but none before the probe. */
static bool hangs(struct store *store, uint64_t now_ms)
{
    const struct disk *disk = store->config.disk;
    struct store_probe *probe = &store->probe;
    if (!list_empty(&store->reads)) {
        struct store_read *read = LIST_ITEM(store->reads.next, struct store_read, link);
        if (read->oldest_ms == 0) read->oldest_ms = probe->first_ms = now_ms;
        const uint64_t age_ms = now_ms - read->oldest_ms;
        if (age_ms >= QUEUE_CHECK_MS && disk->is_queued != NULL &&
            disk->is_queued(disk->context, &read->op)) {
            read->oldest_ms = now_ms;
        } else if (age_ms >= QUEUE_CHECK_MS) {
            return age_ms >= STORE_PROBE_HUNG_MS + read->op.size / SLOWEST_BYTES_PER_MS;
        }
    }
    return probe->is_pending && now_ms - probe->first_ms >= STORE_PROBE_HUNG_MS;
}

struct store_probe_result store_probe_poll(struct store *store, uint64_t now_ms)
{
    return (struct store_probe_result){.is_pending = store->probe.is_pending,
                                       .has_failed = hangs(store, now_ms) || store->probe.has_error,
                                       .read_us = store->probe.read_us};
}

void store_probe_settle(struct store *store)
{
    struct disk *disk = store->config.disk;
    if (store->probe.is_pending) disk->wait(disk->context, &store->probe.op);
}
