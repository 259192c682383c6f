/* mixed_cache.c - the caches of tracking clients (docs/using/caching.md).
 *
 * A client keeps each reply until one of its keys is invalidated. An application could use that reply at any time
 * meanwhile. The oracle checks such a *hit* like a read. It must reflect each write that the client's node has
 * acknowledged on any connection, and each other change after a second. */
#include "storage/base/mem.h"
#include "tests/sim/mixed/mixed_inner.h"

struct entry {
    const struct mixed_client *client;
    struct mixed_op read; /* A shallow copy. Its causes cover the life of the entry. */
    uint64_t end_at, end_ms, end_position;
};

static bool is_cacheable(const struct mixed_op *op)
{
    const bool is_script = op->wrapper == MIXED_SCRIPT;
    if ((op->wrapper != MIXED_ALONE && !is_script) || op->reply.data[0] == RESP_ERROR) return false;
    /* A script returns the errors of its calls as elements. */
    if (is_script && memmem(op->reply.data, op->reply.size, "\n-", 2) != NULL) return false;
    for (uint32_t i = 0; i < op->part_count; i++) {
        if (!mixed_form_is(&op->parts[i], "get mget exists strlen hget hgetall lrange smembers "
                                          "sunion zrange json.get json.mget"))
            return false;
    }
    return true;
}

void mixed_cache_store(const struct mixed_client *client, const struct mixed_op *op)
{
    const struct entry entry = {.client = client, .read = *op};
    /* EXISTS needs no read permission, but BCAST does. */
    if ((op->keys & ~mixed_access_visible(op->user, op->database)) != 0) return;
    if (is_cacheable(op)) buf_append(&client->mixed->cached, &entry, sizeof entry);
}

static void drop(const struct mixed_client *client, uint64_t keys)
{
    struct mixed *mixed = client->mixed;
    struct entry *entries = (struct entry *)mixed->cached.data;
    uint64_t kept = 0;
    for (uint64_t i = 0; i < mixed->cached.size / sizeof *entries; i++) {
        struct entry *entry = &entries[i];
        if (entry->client != client || (entry->read.keys & keys) == 0) {
            entries[kept++] = *entry;
            continue;
        }
        entry->end_at = mixed->sim->now;
        entry->end_ms = mixed_now_ms(mixed);
        entry->end_position = mixed_position(mixed);
        mixed_cause_collect(mixed, &entry->read);
        buf_append(&mixed->uncached, entry, sizeof *entry);
    }
    mixed->cached.size = kept * sizeof *entries;
}

void mixed_cache_clear(const struct mixed_client *client)
{
    drop(client, MIXED_ALL_KEYS);
}

bool mixed_cache_invalidate(const struct mixed_client *client)
{
    const struct resp_node *push = client->session->reply.nodes;
    if (push->kind != RESP_PUSH || !slice_equal(push[1].text, slice_text("invalidate")))
        return false;

    uint64_t keys = push[2].kind == RESP_NULL ? MIXED_ALL_KEYS : 0;
    for (uint32_t i = 3; i < push->span; i++)
        keys |= UINT64_C(1) << mixed_form_key(client->mixed, client->database, push[i].text);
    sim_note(client->mixed->sim, "connection %u: invalidation of %llx", client->connection,
             (unsigned long long)keys);
    client->mixed->sim->counts.mixed_invalidations++;
    drop(client, keys);
    return true;
}

/* As in Redis, an invalidation may directly follow the reply. */
static bool outlives_reply(const struct entry *entry, const struct mixed_event *event)
{
    const struct mixed_op *write = event->op;
    return write != NULL && write->node == entry->read.node && !write->is_uncertain &&
           write->answered_at < entry->end_at && write->answered_at >= entry->read.answered_at;
}

void mixed_cache_add_hits(struct mixed *mixed, uint64_t position, uint64_t keys, struct buf *reads)
{
    const struct mixed_event *event = (const struct mixed_event *)mixed->events.data + position;
    for (uint64_t i = 0; i < mixed->uncached.size / sizeof(struct entry); i++) {
        const struct entry *entry = (const struct entry *)mixed->uncached.data + i;
        const struct mixed_op *read = &entry->read;
        if ((read->keys & keys) == 0 || position < read->sent_position) continue;
        const bool is_own = outlives_reply(entry, event);
        const uint64_t since_ms = event->time_ms > read->answered_ms ? event->time_ms
                                                                     : read->answered_ms;
        if ((!is_own && entry->end_ms < since_ms + MIXED_STALE_MS) ||
            MIXED_IS_EXEMPT(
                mixed, is_own ? ANOMALY_HIDDEN_WRITE : ANOMALY_STALE_CACHE, .op = read,
                .ms = (int64_t)(is_own ? event->op->answered_ms : since_ms + MIXED_STALE_MS),
                .end_at = entry->end_at))
            continue;

        sim_note(mixed->sim, "oracle: operation %u is cached until %llu us, despite %s %llu",
                 read->id, (unsigned long long)entry->end_at,
                 is_own ? "the reply for position" : "position", (unsigned long long)position);
        struct mixed_op *hit = mem_copy(read, sizeof *read);
        hit->is_cache_hit = true;
        hit->pipeline_first = hit->id;
        hit->sent_position = position + 1;
        hit->answered_ms = is_own ? event->op->answered_ms : entry->end_ms;
        hit->answered_position = is_own ? event->op->answered_position : entry->end_position;
        buf_append(&mixed->cache_hits, &hit, sizeof(void *));
        buf_append(reads, &hit, sizeof(void *));
    }
}

void mixed_cache_close(struct mixed *mixed)
{
    struct mixed_op **hits = (struct mixed_op **)mixed->cache_hits.data;
    for (uint64_t i = 0; i < mixed->cache_hits.size / sizeof(void *); i++) {
        buf_close(&hits[i]->assumptions);
        mem_free(hits[i]);
    }
    buf_close(&mixed->cache_hits);
    buf_close(&mixed->cached);
    buf_close(&mixed->uncached);
}
