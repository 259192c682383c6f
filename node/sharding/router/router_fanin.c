/* router_fanin.c - a change feed whose position is a revision token (router_split.h).
 *
 * It combines one subfeed for each shard of the token (node/pubsub/feeds/feed.h). A subfeed stops at the migration
 * record with which its shard releases or acquires slots. When both sides of a migration have stopped, the slots change
 * their owner in the token, and both subfeeds resume. So each key's changes stay in order. Migrations run one at a time
 * and have increasing ids, so these waits form no cycle.
 *
 * A target that had no slots has no position in the token, and searches its log for the record. That would skip any
 * earlier migration to it, so all other subfeeds must first show that they have none ahead. */
#include "node/acl/login.h"
#include "node/engine/slots/migration_record.h"
#include "node/pubsub/feeds/feed.h"
#include "node/replication/forwarding/forward.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "node/sharding/router/router_split.h"
#include "storage/base/mem.h"

#define PROGRESS_MS 250u

struct subfeed {
    struct router_upstream *upstream;
    struct router_backoff backoff;
    /* The shard's records of all migrations before known_id are at or before the revision `horizon`. */
    uint64_t known_id, horizon;
    /* Where it has stopped. */
    struct migration_record record;
    uint64_t record_revision;
};

struct fanin {
    struct router_client *client;
    uint64_t id;
    struct buf request;
    struct token token;
    uint64_t progress_ms; /* 0: the client wants no progress messages. */
    uint64_t sent_ms;     /* Of the last message. */
    uint64_t rules_hash;  /* The permissions with which the subfeeds were opened. */
    uint64_t running;     /* Shards that have accepted their KV.WATCH. */
    uint64_t stopped;     /* Shards that wait for the other side of a migration. */
    uint64_t unserved;    /* Shards that are next in the round-robin order. */
    uint64_t known_id;    /* The highest migration that a subfeed has reached. */
    const struct migration_record *sought; /* The release whose target searches its log, or NULL. */
    bool searches_all;                     /* It does so from the beginning. */
    struct subfeed subfeeds[SHARDS_MAX];
};

/* ---- subfeeds --------------------------------------------------------------------------------- */

static bool is_searching(const struct fanin *feed, uint64_t shard)
{
    return feed->sought != NULL && feed->sought->peer == shard;
}

static void suspend(struct fanin *feed, uint64_t shards)
{
    ROUTER_EACH(shard, shards) {
        struct subfeed *subfeed = &feed->subfeeds[shard];
        if (subfeed->upstream != NULL) router_upstream_close(feed->client, subfeed->upstream);
        subfeed->upstream = NULL;
    }
    feed->running &= ~shards;
}

static bool open_subfeed(struct fanin *feed, uint64_t shard)
{
    struct subfeed *subfeed = &feed->subfeeds[shard];
    struct buf more = {0};
    subfeed->upstream = router_split_open(feed->client, shard, feed->token.database, feed->id);
    if (subfeed->upstream == NULL) return false;
    subfeed->known_id = feed->known_id;
    resp_put_text(&more, "FROM");
    token_put(&feed->token, &more);
    resp_put_text(&more, "PROGRESS");
    const bool is_frequent = feed->progress_ms != 0 && feed->progress_ms < PROGRESS_MS;
    resp_put_decimal(&more, is_frequent ? feed->progress_ms : PROGRESS_MS);
    resp_put_text(&more, FEED_ARRIVAL_OPTION);
    const bool searches = is_searching(feed, shard);
    resp_put_decimal(&more, searches ? feed->sought->id : 0);
    resp_put_decimal(&more,
                     searches && !feed->searches_all ? feed->sought->range.first : SLOT_COUNT);
    router_split_send(subfeed->upstream, buf_slice(&feed->request), 7, buf_slice(&more));
    buf_close(&more);
    return true;
}

static bool take_reply(struct fanin *feed, uint64_t shard, struct slice reply)
{
    struct subfeed *subfeed = &feed->subfeeds[shard];
    struct reader reader = reader_of(reply);
    subfeed->horizon = reply_read_number(&reader, RESP_INT);
    if (reader.bad) return false;
    subfeed->backoff = (struct router_backoff){0};
    router_upstream_consume(subfeed->upstream);
    feed->running |= ROUTER_BIT(shard);
    return true;
}

/* The other shards continue meanwhile, however long the outage lasts. */
static enum split_step retry(struct fanin *feed, uint64_t shard)
{
    struct router_backoff *backoff = &feed->subfeeds[shard].backoff;
    suspend(feed, ROUTER_BIT(shard));
    if (!router_backoff(feed->client, backoff))
        backoff->retry_ms = feed->client->router->core->now_ms + PROGRESS_MS;
    return SPLIT_CONTINUES;
}

/* ---- lifecycle -------------------------------------------------------------------------------- */

enum split_step router_fanin_create(struct router_client *client)
{
    struct router_split *split = client->split;
    struct fanin *feed = split->feed = mem_zero(sizeof *feed);
    struct resp_parser parser;
    int64_t progress_ms = 0;
    const struct call call = router_parse(&parser, buf_slice(&split->request));
    if (slice_int64(router_feed_option(&call, "progress"), &progress_ms))
        feed->progress_ms = (uint64_t)progress_ms;
    resp_parser_close(&parser);
    feed->client = client;
    feed->id = push_of(client->session)->last_watch + 1;
    feed->rules_hash = client->session->login->rules_hash;
    buf_append(&feed->request, split->request.data, split->request.size);
    feed->token = split->token;
    feed->token.runs = (struct buf){0};
    buf_append(&feed->token.runs, split->token.runs.data, split->token.runs.size);
    ROUTER_EACH(shard, feed->token.shards) {
        if (router_split_is_gone(client->router, &feed->token, shard))
            return router_split_fail(split, slice_text("-COMPACTED "));
        if (!open_subfeed(feed, shard)) return SPLIT_FAILS;
    }
    return SPLIT_CONTINUES;
}

enum split_step router_fanin_start(struct router_client *client)
{
    struct router_split *split = client->split;
    struct fanin *feed = split->feed;
    struct slice reply;
    ROUTER_EACH(shard, feed->token.shards & ~feed->running) {
        const enum split_step step = router_split_read(client, feed->subfeeds[shard].upstream,
                                                       &reply);
        if (step != SPLIT_CONTINUES) return step;
        if (!take_reply(feed, shard, reply)) return router_split_fail(split, reply);
    }
    resp_put_array(&split->reply, 2);
    resp_put_int(&split->reply, (int64_t)feed->id);
    token_put(&feed->token, &split->reply);
    feed->sent_ms = client->router->core->now_ms;
    router_feed_adopt_fanin(client, feed, feed->id);
    split->feed = NULL;
    return SPLIT_DONE;
}

void router_fanin_destroy(struct fanin *feed)
{
    suspend(feed, UINT64_MAX);
    token_close(&feed->token);
    buf_close(&feed->request);
    mem_free(feed);
}

/* ---- messages to the client ------------------------------------------------------------------- */

/* Sends the token between two encoded parts of a message. */
static void send_message(struct fanin *feed, struct slice before, struct slice after)
{
    struct core *core = feed->client->router->core;
    struct push *push = feed->client->session->push;
    struct buf *out = push_begin(push);
    buf_append(out, before.data, before.size);
    token_put(&feed->token, out);
    buf_append(out, after.data, after.size);
    push_end(core, push);
    feed->sent_ms = core->now_ms;
}

static enum split_step close_compacted(struct fanin *feed)
{
    struct buf before = {0};
    resp_put_push(&before, 5, feed->client->session->protocol);
    resp_put_text(&before, "kv.closed");
    resp_put_int(&before, (int64_t)feed->id);
    resp_put_text(&before, "COMPACTED");
    resp_put_text(&before, TOKEN_COMPACTED_TEXT);
    send_message(feed, buf_slice(&before), slice_text(""));
    buf_close(&before);
    return SPLIT_DONE;
}

/* Silence makes a client try another node, which may be able to reach the missing shard. */
static bool is_progress_due(const struct fanin *feed)
{
    return feed->progress_ms != 0 && (feed->token.shards & ~(feed->running | feed->stopped)) == 0 &&
           feed->client->router->core->now_ms - feed->sent_ms >= feed->progress_ms;
}

/* ---- migrations ------------------------------------------------------------------------------- */

static void hand_over(struct fanin *feed, uint64_t shard, uint64_t peer)
{
    const struct migration_record *record = &feed->subfeeds[shard].record;
    const uint64_t target = record->state == MIGRATION_OWNED ? shard : peer;
    const uint64_t both = ROUTER_BIT(shard) | ROUTER_BIT(peer);
    token_assign(&feed->token, record->range, (uint8_t)target);
    ROUTER_EACH(side, both) feed->token.revisions[side] = feed->subfeeds[side].record_revision;
    feed->stopped &= ~both;
    if (is_searching(feed, target)) feed->sought = NULL;
}

static enum split_step stop_at(struct fanin *feed, uint64_t shard, uint64_t revision,
                               struct slice value)
{
    struct subfeed *subfeed = &feed->subfeeds[shard];
    const struct migration_record *record = &subfeed->record;
    const bool is_valid = migration_record_decode(value, &subfeed->record);
    suspend(feed, ROUTER_BIT(shard));
    if (is_searching(feed, shard) &&
        (!is_valid || record->id != feed->sought->id || record->state != MIGRATION_OWNED)) {
        if (feed->searches_all) return close_compacted(feed);
        feed->searches_all = true;
        return SPLIT_CONTINUES;
    }
    if (!is_valid) return SPLIT_FAILS;
    subfeed->record_revision = revision;
    feed->stopped |= ROUTER_BIT(shard);
    if (feed->known_id < record->id) feed->known_id = record->id;
    if ((feed->stopped & ROUTER_BIT(record->peer)) != 0 &&
        feed->subfeeds[record->peer].record.id == record->id)
        hand_over(feed, shard, record->peer);
    return SPLIT_CONTINUES;
}

/* Starts the search in the target of the earliest migration, if the token does not have that shard. */
static enum split_step plan_search(struct fanin *feed)
{
    const struct shard_map *map = feed->client->router->core->sharding->map;
    const struct migration_record *first = NULL;
    struct token *token = &feed->token;
    ROUTER_EACH(shard, feed->stopped) {
        const struct migration_record *record = &feed->subfeeds[shard].record;
        if (first == NULL || record->id < first->id) first = record;
    }
    if (first == NULL || feed->sought != NULL) return SPLIT_WAITS;
    if ((token->shards & ~feed->stopped & ROUTER_BIT(first->peer)) != 0) return SPLIT_WAITS;
    ROUTER_EACH(shard, token->shards & ~feed->stopped) {
        const struct subfeed *subfeed = &feed->subfeeds[shard];
        if (subfeed->upstream == NULL || subfeed->known_id >= first->id) continue;
        suspend(feed, ROUTER_BIT(shard));
        return SPLIT_CONTINUES;
    }
    ROUTER_EACH(shard, token->shards & ~feed->stopped) {
        if ((feed->running & ROUTER_BIT(shard)) == 0 ||
            token->revisions[shard] < feed->subfeeds[shard].horizon)
            return SPLIT_WAITS;
    }
    /* A migration's id is the version of the map that started it. */
    if (map->version < first->id) return SPLIT_WAITS;
    if (first->state != MIGRATION_RELEASED || (token->shards & ROUTER_BIT(first->peer)) != 0 ||
        map->shards[first->peer].generation > first->id)
        return close_compacted(feed); /* The other side was lost or removed. */
    token->tags[first->peer] = token_tag(map->shards[first->peer].cluster_id);
    if (token->map_version < first->id) token->map_version = first->id;
    feed->sought = first;
    feed->searches_all = false;
    return SPLIT_CONTINUES;
}

/* ---- messages from the shards ----------------------------------------------------------------- */

static enum split_step take_message(struct fanin *feed, uint64_t shard, struct slice message)
{
    struct reader reader = reader_of(message);
    (void)reply_read_number(&reader, message.data[0]); /* An array or a push. */
    const struct slice name = reply_read_string(&reader, RESP_BULK);
    const bool is_last = slice_equal(name, slice_text("kv.closed"));
    const bool has_rows = slice_equal(name, slice_text("kv.watch"));
    if (reply_read_number(&reader, RESP_INT) != feed->id) return SPLIT_FAILS;
    if (is_last) {
        if (slice_equal(reply_read_string(&reader, RESP_BULK), slice_text("COMPACTED")))
            return is_searching(feed, shard) ? retry(feed, shard) : close_compacted(feed);
        (void)reply_read_string(&reader, RESP_BULK); /* The text is passed on. */
    }
    const struct slice before = slice_of(message.data, (uint64_t)(reader.at - message.data));
    const uint64_t revision = reply_read_number(&reader, RESP_INT);
    const struct slice after = slice_of(reader.at, (uint64_t)(reader.end - reader.at));
    if (reader.bad) return SPLIT_FAILS;
    if (has_rows && forward_reply_begins(after, "*1\r\n$")) {
        (void)reply_read_number(&reader, RESP_ARRAY); /* Just checked. */
        return stop_at(feed, shard, revision, reply_read_string(&reader, RESP_BULK));
    }
    feed->token.revisions[shard] = revision;
    if (is_last || has_rows || is_progress_due(feed)) send_message(feed, before, after);
    router_upstream_consume(feed->subfeeds[shard].upstream);
    return is_last ? SPLIT_DONE : SPLIT_CONTINUES;
}

static enum split_step advance(struct fanin *feed, uint64_t shard)
{
    struct router_client *client = feed->client;
    struct subfeed *subfeed = &feed->subfeeds[shard];
    struct slice bytes;
    if (subfeed->upstream == NULL) {
        if (router_split_is_gone(client->router, &feed->token, shard)) return close_compacted(feed);
        if (!router_backoff_is_over(client, &subfeed->backoff)) return SPLIT_WAITS;
        return open_subfeed(feed, shard) ? SPLIT_WAITS : retry(feed, shard);
    }
    const enum split_step step = router_split_read(client, subfeed->upstream, &bytes);
    if (step != SPLIT_CONTINUES) return step == SPLIT_WAITS ? step : retry(feed, shard);
    if ((feed->running & ROUTER_BIT(shard)) != 0) return take_message(feed, shard, bytes);
    if (take_reply(feed, shard, bytes)) return SPLIT_CONTINUES;
    if (forward_reply_begins(bytes, "-COMPACTED ")) return close_compacted(feed);
    return forward_reply_begins(bytes, "-CLUSTERDOWN") || forward_reply_begins(bytes, "-TRYAGAIN")
               ? retry(feed, shard)
               : SPLIT_FAILS;
}

static uint64_t active_shards(const struct fanin *feed)
{
    const uint64_t searching = feed->sought != NULL ? ROUTER_BIT(feed->sought->peer) : 0;
    return (feed->token.shards | searching) & ~feed->stopped;
}

enum split_step router_fanin_serve(struct fanin *feed)
{
    const struct session *session = feed->client->session;
    if (feed->rules_hash != session->login->rules_hash) suspend(feed, UINT64_MAX);
    feed->rules_hash = session->login->rules_hash;
    for (uint64_t idle = 0, ready = 0; (ready = active_shards(feed) & ~idle) != 0;) {
        if (router_is_stalled(feed->client,
                              session->replies.message_size > 0 ? 0 : FEED_PAUSE_SIZE))
            return SPLIT_WAITS;
        if ((feed->unserved & ready) == 0) feed->unserved = ready;
        const uint64_t shard = (uint64_t)__builtin_ctzll(feed->unserved & ready);
        feed->unserved &= ~ROUTER_BIT(shard);
        const enum split_step step = advance(feed, shard);
        if (step == SPLIT_DONE || step == SPLIT_FAILS) return step;
        if (step == SPLIT_WAITS) idle |= ROUTER_BIT(shard);
    }
    return plan_search(feed);
}
