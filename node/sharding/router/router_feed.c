/* router_feed.c - change feeds (node/pubsub/feeds/feed.h) of other shards.
 *
 * Each feed has an upstream session of its own, so a slow feed does not delay replies. When its replica goes away, the
 * feed resumes on another one from the revision of its last message. Progress messages keep that revision recent. */
#include "node/acl/login.h"
#include "node/pubsub/feeds/feed.h"
#include "node/replication/forwarding/forward.h"
#include "node/sharding/router/router_split.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

#define PROGRESS_MS 1000u

struct router_feed {
    struct list all;
    uint64_t id;
    struct fanin *fanin; /* If set, it replaces the other fields. */
    uint64_t revision;
    uint8_t database;
    uint16_t slot;
    struct buf request;
    struct router_upstream *upstream; /* NULL: it waits to be resumed. */
    bool is_resuming;                 /* The next input is the reply to KV.WATCH. */
    bool wants_progress;
    uint64_t rules_hash; /* The permissions with which it was started. */
    struct router_backoff backoff;
};

static uint32_t first_option(const struct call *call)
{
    return slice_equal_fold(call->args[1], "range") ? 4 : 3;
}

struct slice router_feed_option(const struct call *call, const char *name)
{
    struct slice value = {0};
    for (uint32_t i = first_option(call); i + 1 < call->count; i++) {
        if (slice_equal_fold(call->args[i], name)) value = call->args[++i];
    }
    return value;
}

/* Of a repeated option, the last one counts. @from may be NULL. */
static void start(struct router_client *client, struct router_upstream *upstream, uint8_t database,
                  uint64_t id, struct slice bytes, const uint64_t *from)
{
    uint8_t message[10] = {ROUTED_FEED, database};
    struct resp_parser parser;
    struct buf request = {0};
    const struct call call = router_parse(&parser, bytes);
    const uint32_t options = first_option(&call);
    resp_put_array(&request, call.count + (options <= call.count ? 2 : 0) + (from != NULL ? 2 : 0));
    for (uint32_t i = 0; i < call.count; i++) {
        resp_put_bulk(&request, call.args[i]);
        if (i + 1 != options) continue;
        resp_put_text(&request, "PROGRESS");
        resp_put_decimal(&request, PROGRESS_MS);
    }
    if (from != NULL) {
        resp_put_text(&request, "FROM");
        resp_put_decimal(&request, *from);
    }
    put_u64(message + 2, id);
    upstream->is_feed = true;
    router_upstream_message(client, upstream, slice_of(message, sizeof message));
    channel_write(upstream->channel, buf_slice(&request));
    buf_close(&request);
    resp_parser_close(&parser);
}

NOINLINE void router_feed_send(struct router_client *client, const struct pending_request *request,
                               struct slice bytes)
{
    const uint64_t id = push_of(client->session)->last_watch + 1;
    client->feed_rules_hash = client->session->login->rules_hash;
    start(client, request->upstream, request->database, id, bytes, NULL);
}

void router_feed_adopt(struct router_client *client, struct pending_request *request,
                       struct slice bytes, struct slice reply)
{
    struct reader reader = reader_of(reply);
    struct resp_parser parser;
    CHECK(request->kind == REQUEST_FEED);
    CHECK(request->upstream != NULL);

    if (reply_read_number(&reader, RESP_ARRAY) != 2) return;
    struct push *push = push_of(client->session);
    struct router_feed *feed = mem_zero(sizeof *feed);
    feed->id = push->last_watch = reply_read_number(&reader, RESP_INT);
    feed->revision = reply_read_number(&reader, RESP_INT);
    feed->database = request->database;
    feed->slot = request->slot;
    feed->upstream = request->upstream;
    feed->rules_hash = client->feed_rules_hash;
    buf_append(&feed->request, bytes.data, bytes.size);
    const struct call call = router_parse(&parser, bytes);
    feed->wants_progress = router_feed_option(&call, "progress").data != NULL;
    resp_parser_close(&parser);
    request->upstream = NULL;
    push->watch_count++;
    list_append(&client->feeds, &feed->all);
}

void router_feed_adopt_fanin(struct router_client *client, struct fanin *fanin, uint64_t id)
{
    struct push *push = push_of(client->session);
    struct router_feed *feed = mem_zero(sizeof *feed);
    feed->id = push->last_watch = id;
    feed->fanin = fanin;
    push->watch_count++;
    list_append(&client->feeds, &feed->all);
}

static void suspend(struct router_client *client, struct router_feed *feed)
{
    if (feed->upstream != NULL) router_upstream_close(client, feed->upstream);
    feed->upstream = NULL;
}

static void destroy(struct router_client *client, struct router_feed *feed)
{
    struct push *push = client->session->push;
    if (push != NULL && push->watch_count > 0) push->watch_count--;
    suspend(client, feed);
    if (feed->fanin != NULL) router_fanin_destroy(feed->fanin);
    list_remove(&feed->all);
    buf_close(&feed->request);
    mem_free(feed);
}

NOINLINE void router_feeds_close(struct router_client *client)
{
    LIST_EACH(struct router_feed, feed, &client->feeds, all) destroy(client, feed);
}

bool router_feed_unwatch(struct router_client *client, struct slice id)
{
    int64_t number = 0;
    if (!slice_int64(id, &number)) return false;
    LIST_EACH(struct router_feed, feed, &client->feeds, all) {
        if (feed->id != (uint64_t)number) continue;
        destroy(client, feed);
        resp_put_simple(&client->session->out, "OK");
        session_add_wait(client->session, (struct session_wait){0});
        return true;
    }
    return false;
}

/* ---- messages --------------------------------------------------------------------------------- */

static enum split_step take_message(struct router_client *client, struct router_feed *feed,
                                    struct slice message)
{
    struct push *push = client->session->push;
    struct reader reader = reader_of(message);
    (void)reply_read_number(&reader, message.data[0]); /* An array or a push. */
    const struct slice name = reply_read_string(&reader, RESP_BULK);
    const bool is_last = slice_equal(name, slice_text("kv.closed"));
    if (reply_read_number(&reader, RESP_INT) != feed->id) return SPLIT_FAILS;
    if (!is_last) feed->revision = reply_read_number(&reader, RESP_INT);
    if (feed->wants_progress || !slice_equal(name, slice_text("kv.progress"))) {
        buf_append(push_begin(push), message.data, message.size);
        push_end(client->router->core, push);
    }
    return is_last ? SPLIT_DONE : SPLIT_CONTINUES;
}

/* The error ends with the oldest revision that is retained. */
static void send_compacted(struct router_client *client, const struct router_feed *feed,
                           struct slice error)
{
    const uint8_t *number = (const uint8_t *)memrchr(error.data, ' ', error.size) + 1;
    const uint64_t size = (uint64_t)(error.data + error.size - number);
    int64_t oldest = 0;
    if (size < 2 || !slice_int64(slice_of(number, size - 2), &oldest)) oldest = 0;
    struct buf *out = push_begin(client->session->push);
    resp_put_push(out, 5, client->session->protocol);
    resp_put_text(out, "kv.closed");
    resp_put_int(out, (int64_t)feed->id);
    resp_put_text(out, "COMPACTED");
    resp_put_text(out, "the feed's replica is gone, and the next one does not retain its position");
    resp_put_int(out, oldest);
    push_end(client->router->core, client->session->push);
}

static enum split_step take_reply(struct router_client *client, struct router_feed *feed,
                                  struct slice reply)
{
    feed->is_resuming = false;
    feed->backoff = (struct router_backoff){0};
    if (reply.data[0] == RESP_ARRAY) return SPLIT_CONTINUES;
    if (!forward_reply_begins(reply, "-COMPACTED ")) return SPLIT_FAILS;
    send_compacted(client, feed, reply);
    return SPLIT_DONE;
}

static enum split_step resume(struct router_client *client, struct router_feed *feed)
{
    if (!router_backoff_is_over(client, &feed->backoff)) return SPLIT_WAITS;
    feed->upstream = router_upstream_open(client,
                                          router_pin_shard(client, feed->database, feed->slot));
    if (feed->upstream == NULL)
        return router_backoff(client, &feed->backoff) ? SPLIT_CONTINUES : SPLIT_FAILS;
    feed->is_resuming = true;
    feed->rules_hash = client->session->login->rules_hash;
    start(client, feed->upstream, feed->database, feed->id, buf_slice(&feed->request),
          &feed->revision);
    return SPLIT_CONTINUES;
}

static enum split_step advance(struct router_client *client, struct router_feed *feed)
{
    const struct session *session = client->session;
    struct slice bytes;
    if (feed->fanin != NULL) return router_fanin_serve(feed->fanin);
    if (feed->rules_hash != session->login->rules_hash) suspend(client, feed);
    if (feed->upstream == NULL) return resume(client, feed);
    if (router_is_stalled(client, session->replies.message_size > 0 ? 0 : FEED_PAUSE_SIZE))
        return SPLIT_WAITS;
    const enum router_input input = router_upstream_read(client, feed->upstream, READ_WHOLE,
                                                         &bytes);
    if (input == INPUT_NONE) return SPLIT_WAITS;
    /* No shard can resume it from an integer revision. */
    if (input == INPUT_WRONG_SHARD &&
        router_split_spans_shards(client->router, buf_slice(&feed->request), feed->database))
        return SPLIT_FAILS;
    if (input != INPUT_REPLY) {
        suspend(client, feed);
        return router_backoff(client, &feed->backoff) ? SPLIT_CONTINUES : SPLIT_FAILS;
    }
    const enum split_step step = feed->is_resuming ? take_reply(client, feed, bytes)
                                                   : take_message(client, feed, bytes);
    router_upstream_consume(feed->upstream);
    return step;
}

NOINLINE void router_feeds_serve(struct router_client *client)
{
    if (client->session->closing || client->session->push == NULL) return;
    struct list *first = client->feeds.next; /* Feeds take turns at filling the output. */
    list_remove(first);
    list_append(&client->feeds, first);
    LIST_EACH(struct router_feed, feed, &client->feeds, all) {
        enum split_step step = SPLIT_CONTINUES;
        while (step == SPLIT_CONTINUES) step = advance(client, feed);
        if (step == SPLIT_DONE) destroy(client, feed);
        if (step != SPLIT_FAILS) continue;
        router_disconnect(client); /* The client resumes as after the loss of its node. */
        return;
    }
}

void router_feeds_check(const struct router_client *client)
{
    const struct push *push = client->session->push;
    uint32_t count = 0;
    LIST_EACH(const struct router_feed, feed, &client->feeds, all) {
        count++;
        /* The next KV.WATCH would get the id of this feed. */
        if (push != NULL) CHECK(feed->id <= push->last_watch);
        if (feed->upstream == NULL) continue;

        /* In a shared session, its messages would be taken for replies or invalidations. */
        CHECK(feed->fanin == NULL);
        CHECK(feed->upstream->is_feed);
        CHECK(feed->upstream != client->upstreams[feed->upstream->to.shard]);
        CHECK(feed->upstream->taken_size == 0);
    }

    /* That count enforces FEED_SESSION_MAX. It includes the feeds of shard 0. */
    if (push != NULL) CHECK(count <= push->watch_count);
}
