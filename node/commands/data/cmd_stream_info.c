/* cmd_stream_info.c - XINFO: a stream, its groups and their consumers.
 *
 * The fields that Redis 8 has added come last, and only once the stream or group uses their feature: older clients
 * read fields by position, or reject those that they do not know. */
#include "node/commands/data/cmd_stream.h"
#include "node/types/stream_dedup.h"

#define FULL_COUNT 10

static struct entries open_stream(struct eval *eval)
{
    const struct entries stream = stream_entries_open(eval, eval->args[2]);
    if (!stream_entries_exist(&stream)) task_fail(eval, "ERR no such key");
    return stream;
}

static void put_id_field(struct eval *eval, const char *name, struct stream_id id)
{
    resp_put_text(eval->out, name);
    cmd_stream_put_id(eval, id);
}

static void put_name(struct eval *eval, uint64_t pairs, struct slice name)
{
    resp_put_map(eval->out, pairs, eval->protocol);
    resp_put_text(eval->out, "name");
    resp_put_bulk(eval->out, name);
}

static void put_if_known(struct eval *eval, const char *name, bool is_known, int64_t number)
{
    resp_put_text(eval->out, name);
    if (is_known) resp_put_int(eval->out, number);
    if (!is_known) resp_put_null(eval->out, eval->protocol);
}

/* Writes three map fields. */
static void put_progress(struct eval *eval, const struct group *group)
{
    int64_t lag = 0;
    const bool has_lag = stream_groups_lag(group, &lag);
    put_id_field(eval, "last-delivered-id", group->is.last);
    put_if_known(eval, "entries-read", group->is.read_count != STREAM_READ_UNKNOWN,
                 group->is.read_count);
    put_if_known(eval, "lag", has_lag, lag);
}

void cmd_xinfo_groups(struct eval *eval)
{
    const struct entries stream = open_stream(eval);
    struct group group;
    uint64_t count = 0;
    struct collection_raw_walk *walk = stream_groups_walk(&stream, &count);
    resp_put_array(eval->out, count);
    while (stream_groups_next(&stream, walk, &group)) {
        put_name(eval, 6, group.name);
        eval_field_int(eval, "consumers", stream_groups_count_consumers(&group));
        eval_field_int(eval, "pending",
                       stream_groups_count_pending(stream_groups_all_pending(&group, 0)));
        put_progress(eval, &group);
    }
}

void cmd_xinfo_consumers(struct eval *eval)
{
    const int64_t now_ms = (int64_t)eval_now(eval).log_ms;
    const struct entries stream = open_stream(eval);
    const struct group group = cmd_stream_named_group(&stream);
    struct consumer consumer;
    uint64_t count = 0;
    struct collection_raw_walk *walk = stream_groups_walk_consumers(&group, &count);
    resp_put_array(eval->out, count);
    while (stream_groups_next_consumer(&group, walk, &consumer)) {
        const int64_t active_ms = consumer.is.active_ms;
        put_name(eval, 4, consumer.name);
        eval_field_int(
            eval, "pending",
            stream_groups_count_pending(stream_groups_all_pending(&group, consumer.is.number)));
        eval_field_int(eval, "idle", (uint64_t)cmd_stream_idle(now_ms, consumer.is.seen_ms));
        resp_put_text(eval->out, "inactive");
        resp_put_int(eval->out,
                     active_ms == STREAM_NEVER ? -1 : cmd_stream_idle(now_ms, active_ms));
    }
}

/* ---- XINFO STREAM ----------------------------------------------------------------------------------------- */

/* Writes two map fields. A @consumer of 0 selects all consumers. */
static void put_pending(struct eval *eval, const struct group *group, uint64_t consumer,
                        uint64_t limit)
{
    const struct stream_groups_range range = stream_groups_all_pending(group, consumer);
    struct pending pending;
    uint64_t count = 0;
    eval_field_int(eval, "pel-count", stream_groups_count_pending(range));
    resp_put_text(eval->out, "pending");
    struct collection_raw_walk *walk = stream_groups_walk_pending(range, limit, 0, &count);
    resp_put_array(eval->out, count);
    while (stream_groups_next_pending(group, walk, &pending)) {
        resp_put_array(eval->out, consumer == 0 ? 4 : 3);
        cmd_stream_put_id(eval, pending.id);
        if (consumer == 0)
            resp_put_bulk(eval->out, stream_groups_consumer_name(group, pending.is.consumer));
        resp_put_int(eval->out, stream_groups_is_released(&pending)
                                    ? 0
                                    : stream_unix_time(eval->now, pending.is.delivered_ms));
        resp_put_int(eval->out, (int64_t)pending.is.delivery_count);
    }
}

static void put_group(struct eval *eval, const struct group *group, uint64_t limit)
{
    struct consumer consumer;
    uint64_t count = 0;
    put_name(eval, group->has_index ? 8 : 7, group->name);
    put_progress(eval, group);
    put_pending(eval, group, 0, limit);
    resp_put_text(eval->out, "consumers");
    struct collection_raw_walk *walk = stream_groups_walk_consumers(group, &count);
    resp_put_array(eval->out, count);
    while (stream_groups_next_consumer(group, walk, &consumer)) {
        put_name(eval, 5, consumer.name);
        put_if_known(eval, "seen-time", true, stream_unix_time(eval->now, consumer.is.seen_ms));
        put_if_known(eval, "active-time", true, stream_unix_time(eval->now, consumer.is.active_ms));
        put_pending(eval, group, consumer.is.number, limit);
    }
    if (group->has_index) eval_field_int(eval, "nacked-count", stream_groups_count_released(group));
}

static void put_full(const struct entries *stream, uint64_t limit)
{
    struct eval *eval = stream->eval;
    struct group group;
    uint64_t count = 0;
    resp_put_text(eval->out, "entries");
    cmd_stream_put_range(stream, (struct stream_id){0}, STREAM_ID_MAX, limit, 0);
    resp_put_text(eval->out, "groups");
    struct collection_raw_walk *walk = stream_groups_walk(stream, &count);
    resp_put_array(eval->out, count);
    while (stream_groups_next(stream, walk, &group)) put_group(eval, &group, limit);
}

static void put_edge(const struct entries *stream, const char *name, uint32_t flags)
{
    struct eval *eval = stream->eval;
    struct stream_entries_entry entry;
    resp_put_text(eval->out, name);
    if (stream_entries_next(
            stream_entries_walk(stream, (struct stream_id){0}, STREAM_ID_MAX, 1, flags, NULL),
            &entry)) {
        cmd_stream_put_entry(stream, &entry);
    } else {
        resp_put_null(eval->out, eval->protocol);
    }
}

/* Writes six map fields. */
static void put_producers(struct eval *eval, const struct stream_dedup *dedup)
{
    uint64_t record_count = 0;
    const uint64_t producer_count = stream_dedup_count(dedup, &record_count);
    eval_field_int(eval, "idmp-duration", dedup->settings.duration_s);
    eval_field_int(eval, "idmp-maxsize", dedup->settings.record_max);
    eval_field_int(eval, "pids-tracked", producer_count);
    eval_field_int(eval, "iids-tracked", record_count);
    eval_field_int(eval, "iids-added", dedup->counters.added_count);
    eval_field_int(eval, "iids-duplicates", dedup->counters.duplicate_count);
}

/* Parses FULL [COUNT n] and returns the maximum length of each list. */
static uint64_t read_limit(struct eval *eval)
{
    const bool has_count = eval->count == 6 && slice_equal_fold(eval->args[4], "count");
    if (!slice_equal_fold(eval->args[3], "full") || (eval->count != 4 && !has_count))
        cmd_stream_usage_error(eval, "XINFO");
    const int64_t count = has_count ? cmd_stream_int(eval, 5, NULL) : FULL_COUNT;
    if (count == 0) return UINT64_MAX;
    return count < 0 ? FULL_COUNT : (uint64_t)count;
}

void cmd_xinfo_stream(struct eval *eval)
{
    const struct entries stream = open_stream(eval);
    const struct metadata *metadata = stream.metadata;
    const uint64_t limit = eval->count > 3 ? read_limit(eval) : 0;
    const uint64_t block = cmd_stream_block_count(eval);
    const uint64_t blocks = (metadata->count + block - 1) / block;
    const struct stream_dedup dedup = stream_dedup_open(&stream);
    resp_put_map(eval->out, (limit > 0 ? 9u : 10u) + (dedup.exists ? 6 : 0), eval->protocol);
    eval_field_int(eval, "length", metadata->count);
    eval_field_int(eval, "radix-tree-keys", blocks);
    eval_field_int(eval, "radix-tree-nodes", blocks + 1);
    put_id_field(eval, "last-generated-id", metadata->last);
    put_id_field(eval, "max-deleted-entry-id", stream_entries_deleted(&stream));
    eval_field_int(eval, "entries-added", metadata->added_count);
    put_id_field(eval, "recorded-first-entry-id", stream_entries_edge(&stream, 0));
    if (limit > 0) {
        put_full(&stream, limit);
    } else {
        eval_field_int(eval, "groups", stream_groups_count(&stream));
        put_edge(&stream, "first-entry", 0);
        put_edge(&stream, "last-entry", WALK_REVERSE);
    }
    if (dedup.exists) put_producers(eval, &dedup);
}
