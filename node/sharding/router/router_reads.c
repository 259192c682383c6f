#include "node/sharding/router/router_reads.h"

#include "node/commands/cmd_monitor.h"
#include "node/commands/command.h"
#include "node/engine/shard.h"
#include "node/metrics/commandstats.h"
#include "node/metrics/key_samples.h"
#include "node/pubsub/tracking/tracking.h"
#include "node/replication/forwarding/forward.h"
#include "node/sharding/router/router_inner.h"
#include "node/transactions/validation/validated_keys.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

/* A shard executes its part in one iteration, and the results have no flow control. */
#define READS_COUNT_MAX 256u
#define READS_SIZE_MAX (256u * KIB)
#define RESULTS_SIZE_MAX (8u * MIB)
#define RESULTS_SIZE_MIN (64u * KIB)
#define SILENCE_MARGIN_MS 1000u
#define DRAIN_MS 50u /* After a conflict, the wait for the floors of the other shards. */

struct router_reads {
    uint32_t count, answered_count;
    struct buf owners;      /* The shard of each key of the divided requests. */
    uint64_t owners_offset; /* Those before it are answered. */
    uint32_t size_max;      /* Of one shard's results. */
    /* Sets of shards. */
    uint64_t shards;
    uint64_t loaded; /* Their results have arrived. */
    uint64_t anchor; /* The one changed shard whose results are used, or none. */
    uint64_t stale;  /* They have not been sent a check since the anchor replied. */
    uint64_t begun_ms;
    struct router_backoff drain;
    struct resp_parser parser;
    const struct command *command; /* Of the last answered request. */
    /* Only the used elements of these arrays are initialized. */
    uint64_t needs[READS_COUNT_MAX]; /* The shards of each request. */
    struct router_reads_part {
        struct buf args;
        uint32_t arg_count;
        struct buf reply;
        struct reader results;
    } parts[SHARDS_MAX];
};

static bool are_several(uint64_t shards)
{
    return (shards & (shards - 1)) != 0;
}

NOINLINE bool router_reads_divides(const struct router *router, const struct call *call,
                                   struct target target)
{
    const uint8_t *owners = router->owners[target.database];
    return are_several(router->shards_of[target.database]) &&
           target_may_span(call, router->rules[target.database], owners, owners[target.slot]) &&
           router_round_is_supported(router);
}

/* ---- requests -------------------------------------------------------------------------------- */

/* Returns the number of leading requests to validate together. */
static uint32_t leading_count(const struct router_client *client)
{
    uint64_t shards = 0;
    uint64_t size = 0;
    bool has_divided = false;
    uint32_t count = 0;
    for (; count < client->route.queue.count && count < READS_COUNT_MAX; count++) {
        const struct pending_request *request = router_request_at(client, count);
        size += request->size;
        if (request->batching == BATCHING_NEVER || request->answer != SESSION_ASK ||
            size > READS_SIZE_MAX)
            break;
        /* The batch of the following write includes these reads at no further round trip. */
        if (request->batching == BATCHING_ALLOWED) return has_divided ? count : 0;
        if (request->batching == BATCHING_DIVIDED_ALONE) {
            if (count == 0) return 1;
            break;
        }
        has_divided |= request->batching == BATCHING_DIVIDED;
        shards |= ROUTER_BIT(client->router->owners[request->database][request->slot]);
    }
    return has_divided || are_several(shards) ? count : 0;
}

static struct router_reads_part *use_part(struct router_reads *reads, uint64_t shard)
{
    struct router_reads_part *part = &reads->parts[shard];
    if ((reads->shards & ROUTER_BIT(shard)) != 0) return part;
    reads->shards |= ROUTER_BIT(shard);
    *part = (struct router_reads_part){.arg_count = 1};
    (void)buf_reserve(&part->args, VALIDATED_KEYS_USUAL_SIZE);
    validated_keys_put_options(0, 0, &part->args); /* send_part() overwrites them. */
    return part;
}

/* Adds a command for each owner, and returns those. */
static uint64_t add_divided(struct router_client *client, uint8_t database, struct slice bytes)
{
    const struct router *router = client->router;
    struct router_reads *reads = client->reads;
    uint32_t counts[SHARDS_MAX] = {0};
    uint64_t shards = 0;
    const struct call call = router_parse_next(&reads->parser, bytes);
    const struct slice *keys = call.args + 1;
    uint8_t *owners = buf_extend(&reads->owners, call.count - 1);
    for (uint32_t i = 0; i < call.count - 1; i++) {
        owners[i] = router->owners[database][slot_rules_place(router->rules[database], keys[i])];
        counts[owners[i]]++;
        shards |= ROUTER_BIT(owners[i]);
    }

    ROUTER_EACH(shard, shards) {
        struct router_reads_part *part = use_part(reads, shard);
        resp_put_decimal(&part->args, 1 + counts[shard]);
        resp_put_bulk(&part->args, call.args[0]);
        part->arg_count += 2 + counts[shard];
    }
    for (uint32_t i = 0; i < call.count - 1; i++)
        resp_put_bulk(&reads->parts[owners[i]].args, keys[i]);
    return shards;
}

static uint64_t add_request(struct router_client *client, const struct pending_request *request,
                            struct slice bytes)
{
    if (router_batch_is_divided(request)) return add_divided(client, request->database, bytes);
    const uint8_t shard = client->router->owners[request->database][request->slot];
    struct router_reads_part *part = use_part(client->reads, shard);
    part->arg_count += router_batch_put_part(bytes, &part->args);
    return ROUTER_BIT(shard);
}

static void send_part(struct router_client *client, uint64_t shard, uint8_t flags)
{
    struct router_reads *reads = client->reads;
    struct router_reads_part *part = &reads->parts[shard];
    struct buf *options = &client->router->scratch;
    if (reads->count > 1) flags |= VALIDATED_KEYS_PIPELINE;
    options->size = 0;
    validated_keys_put_options(flags, reads->size_max, options);
    memcpy(part->args.data, options->data, options->size);
    router_round_send(client, shard, VALIDATED_KEYS_COMMAND, part->arg_count,
                      buf_slice(&part->args));
}

/* The results exist twice while they are merged. */
static uint32_t results_size_max(struct shard *shard)
{
    const uint64_t size = memory_is_available(shard, 2 * RESULTS_SIZE_MAX) ? RESULTS_SIZE_MAX
                                                                           : RESULTS_SIZE_MIN;
    const uint64_t limit = shard_reply_limit(shard) / 2;
    return (uint32_t)(size < limit ? size : limit);
}

/* A change of pipeline-order can leave later requests in flight. */
static bool has_sent_requests(const struct router_client *client)
{
    for (uint32_t i = 0; i < client->route.queue.count; i++) {
        if (router_request_at(client, i)->upstream != NULL) return true;
    }
    return false;
}

bool router_reads_begin(struct router_client *client)
{
    struct pending_request *first = router_request_at(client, 0);
    const uint32_t count = client->detour.is_active ? 0 : leading_count(client);
    if (count == 0 || !router_round_is_supported(client->router) || has_sent_requests(client)) {
        if (router_batch_is_divided(first)) {
            first->batching = BATCHING_NEVER;
            router_round_count(client, false);
        }
        client->conflict_count = 0;
        return false;
    }

    struct router_reads *reads = client->reads = mem_alloc(sizeof *reads);
    memset(reads, 0, offsetof(struct router_reads, needs));
    resp_parser_init(&reads->parser);
    const uint8_t *bytes = pending_bytes(&client->route.queue, 0).data;
    reads->count = count;
    reads->begun_ms = client->router->core->now_ms;
    for (uint32_t i = 0; i < count; i++) {
        const struct pending_request *request = router_request_at(client, i);
        reads->needs[i] = add_request(client, request, slice_of(bytes, request->size));
        bytes += request->size;
    }
    reads->size_max = results_size_max(client->router->core->shard) /
                      (uint32_t)__builtin_popcountll(reads->shards);

    (void)router_round_begin(client, reads->shards); /* It is client.round. */
    ROUTER_EACH(shard, reads->shards) send_part(client, shard, 0);
    return true;
}

NOINLINE void router_reads_end(struct router_client *client)
{
    struct router_reads *reads = client->reads;
    router_round_end(client);
    ROUTER_EACH(shard, reads->shards) {
        buf_close(&reads->parts[shard].args);
        buf_close(&reads->parts[shard].reply);
    }
    buf_close(&reads->owners);
    resp_parser_close(&reads->parser);
    mem_free(reads);
    client->reads = NULL;
}

/* ---- replies --------------------------------------------------------------------------------- */

/* Appends the values of an MGET in the order of its keys. False if one is missing. */
static bool merge_values(struct slice owners, struct reader *values, struct buf *out)
{
    resp_put_array(out, owners.size);
    for (uint64_t i = 0; i < owners.size; i++) {
        struct reader *reader = &values[owners.data[i]];
        struct slice value = slice_of(reader->at, (uint64_t)(reader->end - reader->at));
        if (reply_scan(&(struct reply_scan){0}, value, &value.size) != RESP_OK) return false;
        buf_append(out, value.data, value.size);
        reader->at += value.size;
    }
    return true;
}

/* Appends the reply to the first request, and adds up its statistics in @total. False if a result is malformed. */
static bool merge(struct router_client *client, const struct call *call,
                  struct validated_keys_result *total)
{
    struct router_reads *reads = client->reads;
    struct buf *out = &client->session->out;
    const bool is_divided = router_batch_is_divided(router_request_at(client, 0));
    const bool is_sum = call->command->plan == PLAN_SUM;
    struct reader values[SHARDS_MAX];
    uint64_t sum = 0;
    uint64_t size = 0;
    ROUTER_EACH(shard, reads->needs[reads->answered_count]) {
        struct validated_keys_result result;
        if (!validated_keys_next(&reads->parts[shard].results, &result)) return false;
        total->hits += result.hits;
        total->misses += result.misses;
        total->work_ns += result.work_ns;
        if (!is_divided || result.reply.data[0] == RESP_ERROR) {
            total->reply = result.reply;
            continue;
        }
        size += result.reply.size;
        values[shard] = reader_of(result.reply);
        sum += reply_read_number(&values[shard], is_sum ? RESP_INT : RESP_ARRAY);
        if (values[shard].bad) return false;
    }

    const uint64_t offset = reads->owners_offset;
    if (is_divided) reads->owners_offset += call->count - 1;
    if (total->reply.size > 0) {
        buf_append(out, total->reply.data, total->reply.size);
    } else if (is_sum) {
        resp_put_int(out, (int64_t)sum);
    } else {
        (void)buf_reserve(out, size);
        return merge_values(slice_of(reads->owners.data + offset, call->count - 1), values, out);
    }
    return true;
}

/* Shards may execute a read several times, so the statistics and MONITOR get it from here. */
static void report(struct router_client *client, const struct call *call,
                   const struct validated_keys_result *result)
{
    struct core *core = client->router->core;
    const struct session *session = client->session;
    const uint64_t shards = client->reads->needs[client->reads->answered_count];
    struct commandstats_call stats = {
        .command = call->command, .args = call->args, .count = call->count, .is_batched = true};
    if (are_several(shards)) {
        stats.shards = shards;
        stats.attempt_count = client->conflict_count + 1;
        stats.since_ms = client->first_round_ms;
    }
    core->stats.keyspace_hits += result->hits;
    core->stats.keyspace_misses += result->misses;
    commandstats_add_batched(core, session, &stats, result->reply, result->work_ns);
    key_samples_offer(core, session, &stats, 1);
    if (core->monitors == NULL) return;

    struct monitors_lines lines = {0};
    cmd_monitor_part(core, &lines, session, session->database, call->args, call->count);
    monitors_publish(core, &lines);
}

static bool may_cache(const struct tracker *tracker, bool has_caching, struct slice key)
{
    if ((tracker->flags & TRACKING_OPTIN) != 0) return has_caching;
    if ((tracker->flags & TRACKING_BCAST) == 0) return !has_caching;
    LIST_EACH(const struct tracking_prefix, prefix, &tracker->prefixes, of_tracker) {
        const struct slice from = buf_slice(&prefix->span.from);
        if (from.size <= key.size && slice_equal(from, slice_of(key.data, from.size))) return true;
    }
    return false;
}

/* A shard's invalidation could overtake the reply, which waits for the other shards. So no shard tracks the keys of a
 * divided read, and they are invalidated right after it. */
static void invalidate(struct router_client *client, const struct call *call, bool has_caching)
{
    struct tracker *tracker = tracking_of(client->session);
    struct buf key = {0};
    for (uint32_t i = 1; tracker != NULL && i < call->count; i++) {
        if (!may_cache(tracker, has_caching, call->args[i])) continue;
        key.size = 0;
        resp_put_bulk(&key, call->args[i]);
        tracking_send(client->router->core, tracker, buf_slice(&key), 1);
    }
    buf_close(&key);
}

/* Answers the first request with its results, or with @error if that is not empty. False if they are malformed. */
static bool answer(struct router_client *client, struct slice error)
{
    struct session *session = client->session;
    const struct pending_request *request = router_request_at(client, 0);
    const uint64_t begin = session->out.size;
    struct validated_keys_result result = {0};
    struct call call = router_parse_next(&client->reads->parser,
                                         pending_bytes(&client->route.queue, 0));
    call.command = client->reads->command = command_find_again(call.args[0],
                                                               client->reads->command);
    buf_append(&session->out, error.data, error.size);
    const bool ok = error.size > 0 || merge(client, &call, &result);
    if (ok) {
        result.reply = slice_of(session->out.data + begin, session->out.size - begin);
        /* The results were copied twice: from their channels, and into the reply. */
        work_charge(&client->router->core->shard->work,
                    2 * result.reply.size / WORK_BYTES_PER_COMMAND);
        if (client->is_exclusive) router_retry_succeeded(client, result.reply);
        if (error.size == 0) report(client, &call, &result);
        if (request->is_mute) session->out.size = begin;
        session_add_wait(session, (struct session_wait){0});
        if (error.size == 0) invalidate(client, &call, request->has_caching);
        router_queue_pop(client);
        client->reads->answered_count++;
    } else {
        session->out.size = begin;
    }
    return ok;
}

/* ---- failures -------------------------------------------------------------------------------- */

/* Chooses another path for the unanswered requests that need one of the @shards. A divided one takes locks only if it
 * has failed alone. The others get @batching. */
static void divert(struct router_client *client, uint64_t shards, enum router_batching batching)
{
    const struct router_reads *reads = client->reads;
    for (uint32_t i = reads->answered_count; i < reads->count; i++) {
        struct pending_request *request = router_request_at(client, i - reads->answered_count);
        if ((reads->needs[i] & shards) == 0) continue;
        if (!router_batch_is_divided(request)) {
            request->batching = (uint8_t)batching;
        } else {
            request->batching = reads->count > 1 ? BATCHING_DIVIDED_ALONE : BATCHING_NEVER;
        }
    }
}

/* Ends the attempt, because the first request needs @shard, which has no usable results. */
static COLD void fail(struct router_client *client, uint64_t shard)
{
    const struct router_round *round = client->round;
    const struct slice error = round->parts[shard].body;
    const bool is_lost = (round->lost & ROUTER_BIT(shard)) != 0;
    if ((round->failed & ROUTER_BIT(shard)) != 0 && forward_reply_begins(error, "-CLUSTERDOWN")) {
        /* Locks would only wait for the outage a second time. */
        if (router_withholds(client, error)) return;
        errors_count(client->router->core, slice_of(error.data + 1, error.size - 1));
        client->router->core->shard->distributed.stats.failure_count++;
        client->conflict_count = 0;
        CHECK(answer(client, error));
    } else if (!is_lost) {
        divert(client, ROUTER_BIT(shard), BATCHING_NEVER);
        router_round_count(client, false);
    }
    router_reads_end(client);
    if (is_lost) router_retry_postpone(client);
}

/* A replica reports an outage before this time, unless it is frozen. A coordinator can tell that from a long wait. */
static bool is_overdue(const struct router_client *client)
{
    const struct core *core = client->router->core;
    return core->now_ms - client->reads->begun_ms >= pending_timeout_ms(core, client->session) +
                                                         2 * core->config->election_timeout_ms +
                                                         SILENCE_MARGIN_MS;
}

/* Returns false while replies are due. Abandoning them would cost their sessions and their floors. */
static bool end_after_conflict(struct router_client *client)
{
    struct router_backoff *drain = &client->reads->drain;
    if (drain->retry_ms == 0) drain->retry_ms = client->router->core->now_ms + DRAIN_MS;
    if (client->round->pending != 0 && !router_backoff_is_over(client, drain)) return false;
    if (!router_round_may_retry(client)) divert(client, UINT64_MAX, BATCHING_ALLOWED);
    router_reads_end(client);
    return true;
}

/* ---- validation ------------------------------------------------------------------------------ */

static void load_results(struct router_reads *reads, struct router_round *round)
{
    ROUTER_EACH(shard, (round->unchanged | round->changed) & ~reads->loaded) {
        struct reader body = reader_of(round->parts[shard].body);
        reads->parts[shard].results = reader_of(reply_read_string(&body, RESP_BULK));
        reads->parts[shard].reply = round->parts[shard].reply;
        round->parts[shard].reply = (struct buf){0};
        reads->loaded |= ROUTER_BIT(shard);
    }
}

/* A shard that is still unchanged after the anchor's reply was so when the anchor executed. */
static void check_stale(struct router_client *client)
{
    struct router_reads *reads = client->reads;
    uint64_t needed = 0;
    for (uint32_t i = reads->answered_count; i < reads->count; i++) needed |= reads->needs[i];
    ROUTER_EACH(shard, reads->stale & needed & client->round->unchanged) {
        send_part(client, shard, VALIDATED_KEYS_CHECK_ONLY);
        reads->stale &= ~ROUTER_BIT(shard);
    }
}

/* Requests take effect at the beginning of the round until one needs a changed shard. That shard becomes the anchor,
 * and the remaining requests take effect when it executed its part. */
NOINLINE bool router_reads_advance(struct router_client *client)
{
    struct router_reads *reads = client->reads;
    struct router_round *round = client->round;
    const uint64_t needed = reads->needs[reads->answered_count];
    router_round_poll(client);
    load_results(reads, round);
    const uint64_t silent = is_overdue(client) ? round->pending : 0;
    const uint64_t unusable = needed & (round->declined | round->failed | round->lost | silent);
    if (unusable != 0) {
        fail(client, (uint64_t)__builtin_ctzll(unusable));
        return true;
    }
    if ((needed & round->pending) != 0) return false;

    if (reads->anchor == 0 && (needed & round->changed) != 0) {
        reads->anchor = ROUTER_BIT(__builtin_ctzll(needed & round->changed));
        reads->stale = reads->shards & ~reads->anchor;
    }
    if (reads->anchor != 0 && needed != reads->anchor && round->changed != reads->anchor)
        return end_after_conflict(client);
    if ((needed & reads->stale) != 0) {
        check_stale(client);
        return true;
    }

    if (router_is_stalled(client, client->session->unread.room)) return false;
    if (!answer(client, slice_text(""))) {
        fail(client, (uint64_t)__builtin_ctzll(needed));
    } else if (reads->answered_count == reads->count) {
        router_round_count(client, true);
        router_reads_end(client);
    }
    return true;
}
