/* feed_gather.c - delivers a large transaction (storage/prewrite.h) to a feed as one message.
 *
 * The transaction's place in the feed is its commit record, but its rolled effects come later, between the effects of
 * other commands. From the commit record to the end of the roll forward, the feed therefore reads on but sends nothing.
 * It gathers the rolled rows and defers the messages of other commands. Each entry is read once, so the roll forward
 * may be longer than the retained log.
 *
 * All feeds together may gather `output-limit` bytes, and one feed at a time may exceed that. Other feeds with a long
 * message discard it and wait for their turn. Messages are deferred only while half of the limit is free. Whatever a
 * feed could not keep, it reads from the log again. */
#include "node/config/config.h"
#include "node/engine/shard.h"
#include "node/pubsub/feeds/feed_inner.h"
#include "node/runtime/context.h"
#include "storage/prewrite.h"

#define DEFERRED_HEADER_SIZE (20u + sizeof(struct commit))

static uint64_t size_limit(struct core *core)
{
    return shard_reply_limit(core->shard);
}

static void update_size(struct feed *feed)
{
    struct feed_gather *gather = &feed->gather;
    const uint64_t size = gather->rows.size + gather->deferred.size;
    feed->feeds->gathered_size += size - gather->size;
    gather->size = size;
}

static void release_rows(struct core *core, struct feed *feed)
{
    buf_close(&feed->gather.rows);
    feed->gather.row_count = 0;
    update_size(feed);
    if (feed->feeds->gatherer != feed) return;
    feed->feeds->gatherer = NULL;
    core->more = true; /* Another feed may be waiting. */
}

void feed_gather_close(struct core *core, struct feed *feed)
{
    buf_close(&feed->gather.deferred);
    release_rows(core, feed);
    feed->gather = (struct feed_gather){0};
}

/* The locks are reliable only during the roll forward. Later, the feed has to read the rolled effects to find out. */
static bool may_match(struct store *store, const struct feed *feed, const struct prewrite *prewrite)
{
    struct prewrite running;
    if ((prewrite->databases & 1u << feed->database) == 0) return false;
    if (!prewrite_applied(store, &running) || !element_id_equal(&running.id, &prewrite->id))
        return true;
    const struct slice to = feed->span.is_open ? (struct slice){0} : buf_slice(&feed->span.to);
    return prewrite_locks_range(store, &running, feed->database, buf_slice(&feed->span.from), to);
}

enum err feed_gather_begin(struct core *core, struct feed *feed, const struct effect *effect,
                           uint64_t revision)
{
    struct prewrite prewrite;
    if (feed->gather.commit != 0 || !prewrite_decode(effect->value, &prewrite)) return ERR_CORRUPT;
    if (may_match(core->shard->store, feed, &prewrite)) {
        feed->gather = (struct feed_gather){
            .commit = revision, .transaction = feed->transaction, .sent = revision - 1};
    } else {
        feed_gather_close(core, feed);
    }
    return OK;
}

void feed_gather_add(struct core *core, struct feed *feed)
{
    struct feed_gather *gather = &feed->gather;
    if (feed->is_rolled) {
        buf_append(&gather->rows, feed->rows.data, feed->rows.size);
        gather->row_count += feed->row_count;
    } else if (feed->feeds->gathered_size + feed->rows.size > size_limit(core) / 2) {
        gather->reread = feed->told;
    } else {
        buf_u64(&gather->deferred, feed->row_revision);
        buf_u32(&gather->deferred, feed->row_count);
        buf_u64(&gather->deferred, feed->rows.size);
        buf_append(&gather->deferred, &feed->transaction, sizeof feed->transaction);
        buf_append(&gather->deferred, feed->rows.data, feed->rows.size);
    }
    update_size(feed);
}

static bool become_gatherer(struct feed *feed)
{
    if (feed->feeds->gatherer == NULL) feed->feeds->gatherer = feed;
    feed->wants_gatherer = feed->feeds->gatherer != feed;
    return !feed->wants_gatherer;
}

bool feed_gather_may_keep(struct core *core, struct feed *feed)
{
    return feed->gather.rows.size <= FEED_HALF_SIZE ||
           feed->feeds->gathered_size <= size_limit(core) || become_gatherer(feed);
}

bool feed_gather_may_run(struct feed *feed)
{
    return !feed->wants_gatherer || become_gatherer(feed);
}

static void move_back(struct feed *feed, uint64_t revision)
{
    /* The shared scan does not match effects that the feed had already read. */
    if (feed->until < feed->told) feed->until = feed->told;
    feed->told = revision;
    feed->next = feed_entry_after(revision);
    feed->ordinal = 0;
}

void feed_gather_restart(struct core *core, struct feed *feed)
{
    if (feed->gather.commit != 0) move_back(feed, feed->gather.sent);
    feed_gather_close(core, feed);
}

void feed_gather_send(struct core *core, struct feed *feed, int64_t *budget)
{
    struct feed_gather *gather = &feed->gather;
    struct slice rows = buf_slice(&gather->rows);
    if (gather->sent < gather->commit) {
        gather->sent = gather->commit;
        if (gather->row_count > 0)
            feed_send(core, feed, gather->sent, &gather->transaction, gather->row_count, rows);
        release_rows(core, feed);
    } else {
        const uint8_t *header = gather->deferred.data + gather->deferred_offset;
        rows = slice_of(header + DEFERRED_HEADER_SIZE, get_u64(header + 12));
        gather->sent = get_u64(header);
        gather->deferred_offset += DEFERRED_HEADER_SIZE + rows.size;
        struct commit commit;
        memcpy(&commit, header + 20, sizeof commit);
        feed_send(core, feed, gather->sent, &commit, get_u32(header + 8), rows);
    }
    *budget -= 1 + (int64_t)(rows.size / KIB);
    if (gather->deferred_offset < gather->deferred.size) return;
    if (gather->reread != 0) move_back(feed, gather->reread);
    feed_gather_close(core, feed);
}
