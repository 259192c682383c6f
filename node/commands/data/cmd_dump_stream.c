/* cmd_dump_stream.c - DUMP and RESTORE of streams (node/types/rdb_stream.h). */
#include "node/commands/data/cmd_dump.h"
#include "node/config/config.h"
#include "node/runtime/context.h"
#include "node/types/rdb_stream.h"
#include "node/types/stream_dedup.h"
#include "node/types/stream_groups.h"

/* ---- DUMP ----------------------------------------------------------------------------------------------- */

static void write_item(struct eval *eval, const struct rdb_stream_writer *writer,
                       const struct rdb_stream_item *item)
{
    cmd_dump_check_size(eval, writer->to.out->size);
    rdb_stream_write(writer, item);
}

/* Writes the group's pending entries in full if @consumer is 0, otherwise only that consumer's ids. */
static void dump_pending(const struct rdb_stream_writer *writer, const struct group *group,
                         uint64_t consumer)
{
    struct eval *eval = group->stream->eval;
    struct pending pending;
    uint64_t count = 0;
    struct collection_raw_walk *walk = stream_groups_walk_pending(
        stream_groups_all_pending(group, consumer), UINT64_MAX, 0, &count);
    rdb_stream_write_count(writer, count);
    while (stream_groups_next_pending(group, walk, &pending)) {
        const struct rdb_stream_item item = {
            .kind = RDB_STREAM_PENDING,
            .id = pending.id,
            .count = pending.is.delivery_count,
            .time_ms = stream_unix_time(eval->now, pending.is.delivered_ms)};
        if (consumer == 0) write_item(eval, writer, &item);
        if (consumer != 0) rdb_stream_write_id(writer, pending.id);
    }
}

static void dump_released(const struct rdb_stream_writer *writer, const struct group *group)
{
    struct pending pending;
    const uint64_t count = stream_groups_count_released(group);
    rdb_stream_write_count(writer, count);
    if (count == 0) return;
    struct stream_groups_deliveries deliveries = stream_groups_deliveries(group);
    for (uint64_t i = 0; i < count; i++) {
        if (!stream_groups_next_delivery(&deliveries, &pending) ||
            !stream_groups_is_released(&pending))
            collection_raw_fail(group->stream->collection);
        rdb_stream_write_id(writer, pending.id);
    }
}

static void dump_group(const struct rdb_stream_writer *writer, const struct group *group)
{
    struct eval *eval = group->stream->eval;
    struct consumer consumer;
    uint64_t count = 0;
    write_item(eval, writer,
               &(struct rdb_stream_item){.kind = RDB_STREAM_GROUP,
                                         .bytes = group->name,
                                         .id = group->is.last,
                                         .count = (uint64_t)group->is.read_count});
    dump_pending(writer, group, 0);
    struct collection_raw_walk *walk = stream_groups_walk_consumers(group, &count);
    rdb_stream_write_count(writer, count);
    while (stream_groups_next_consumer(group, walk, &consumer)) {
        write_item(eval, writer,
                   &(struct rdb_stream_item){
                       .kind = RDB_STREAM_CONSUMER,
                       .bytes = consumer.name,
                       .time_ms = stream_unix_time(eval->now, consumer.is.seen_ms),
                       .active_ms = stream_unix_time(eval->now, consumer.is.active_ms)});
        dump_pending(writer, group, consumer.is.number);
    }
    if (writer->is_extended) dump_released(writer, group);
}

static void dump_producer(const struct rdb_stream_writer *writer, const struct stream_dedup *dedup,
                          struct stream_dedup_producer producer)
{
    struct eval *eval = dedup->stream->eval;
    struct stream_dedup_record record;
    struct collection_raw_walk *walk = stream_dedup_walk(dedup, producer.number);
    for (bool is_first = true; stream_dedup_next(dedup, walk, &record); is_first = false) {
        const struct rdb_stream_item head = {
            .kind = RDB_STREAM_PRODUCER, .bytes = record.producer, .count = producer.record_count};
        const struct rdb_stream_item item = {
            .kind = RDB_STREAM_RECORD, .bytes = record.idempotent_id, .id = record.id};
        if (is_first) write_item(eval, writer, &head);
        write_item(eval, writer, &item);
    }
}

static void dump_producers(const struct rdb_stream_writer *writer, const struct stream_dedup *dedup)
{
    uint64_t record_count = 0;
    rdb_stream_write(writer, &(struct rdb_stream_item){.kind = RDB_STREAM_SETTINGS,
                                                       .settings = dedup->settings});
    rdb_stream_write_count(writer, stream_dedup_count(dedup, &record_count));
    for (struct stream_dedup_producer at = {0}; stream_dedup_next_producer(dedup, &at);)
        dump_producer(writer, dedup, at);
    rdb_stream_write(writer, &(struct rdb_stream_item){.kind = RDB_STREAM_COUNTERS,
                                                       .counters = dedup->counters});
}

/* RESTORE orders the deliveries of one millisecond by id. This lists each millisecond's deliveries from the first
 * that is out of that order. Released entries have their own list. */
static void dump_index(const struct rdb_stream_writer *writer, const struct group *group,
                       struct buf *ids)
{
    struct stream_groups_deliveries deliveries = stream_groups_deliveries(group);
    struct pending before = {.is.delivered_ms = STREAM_NEVER};
    bool is_listed = false;
    ids->size = 0;
    for (struct pending pending; stream_groups_next_delivery(&deliveries, &pending);
         before = pending) {
        is_listed = !stream_groups_is_released(&pending) &&
                    pending.is.delivered_ms == before.is.delivered_ms &&
                    (is_listed || stream_id_compare(pending.id, before.id) < 0);
        if (is_listed) stream_id_put(buf_extend(ids, STREAM_ID_SIZE), pending.id);
    }
    write_item(group->stream->eval, writer,
               &(struct rdb_stream_item){.kind = RDB_STREAM_INDEX,
                                         .bytes = group->name,
                                         .count = ids->size / STREAM_ID_SIZE});
    task_append(group->stream->eval, writer->to.out, buf_slice(ids));
}

static void dump_indexes(const struct rdb_stream_writer *writer, const struct entries *stream)
{
    struct buf *ids = task_buf(stream->eval);
    struct collection_raw_walk *walk = stream_groups_walk(stream, NULL);
    for (struct group group; stream_groups_next(stream, walk, &group);) {
        if (group.has_index) dump_index(writer, &group, ids);
    }
}

static bool has_released_entries(const struct entries *stream)
{
    struct collection_raw_walk *walk = stream_groups_walk(stream, NULL);
    for (struct group group; stream_groups_next(stream, walk, &group);) {
        if (stream_groups_count_released(&group) > 0) return true;
    }
    return false;
}

void cmd_dump_stream(struct eval *eval, const struct rdb_writer *to)
{
    const struct entries stream = stream_entries_open(eval, eval->args[1]);
    const struct rdb_stream_item head = {.id = stream.metadata->last,
                                         .count = stream.metadata->added_count,
                                         .deleted = stream_entries_deleted(&stream)};
    const struct stream_dedup dedup = stream_dedup_open(&stream);
    struct rdb_stream_writer writer = {.to = *to,
                                       .pack = task_buf(eval),
                                       .is_extended = dedup.exists ||
                                                      has_released_entries(&stream)};
    struct stream_entries_entry entry;
    struct group group;
    uint64_t entry_count = 0;
    uint64_t group_count = 0;
    struct collection_raw_walk *groups = stream_groups_walk(&stream, &group_count);
    struct collection_raw_walk *walk = stream_entries_walk(
        &stream, (struct stream_id){0}, STREAM_ID_MAX, UINT64_MAX, 0, &entry_count);
    rdb_stream_write_begin(&writer, entry_count, group_count > 0);
    while (stream_entries_next(walk, &entry)) {
        cmd_dump_check_size(eval, to->out->size + writer.pack->size + entry.value.size);
        if (!rdb_stream_write_entry(&writer, entry.id, entry.value))
            collection_raw_fail(stream.collection);
    }
    rdb_stream_write_head(&writer, entry_count, stream_entries_edge(&stream, 0), &head);
    rdb_stream_write_count(&writer, group_count);
    while (stream_groups_next(&stream, groups, &group)) dump_group(&writer, &group);
    if (writer.is_extended) dump_producers(&writer, &dedup);
    if (cmd_dump_is_copy(eval)) dump_indexes(&writer, &stream);
    rdb_stream_write_end(&writer);
}

/* ---- RESTORE -------------------------------------------------------------------------------------------- */

struct restore_state {
    struct entries stream;
    bool is_old;
    struct group group;
    struct consumer consumer; /* Only its number stays valid between items. */
    struct stream_dedup dedup;
    struct slice producer;
};

/* Stored times follow the log's clock, so one that is years ahead would keep its entry from ever becoming idle. Such
 * times arrive while an append-only file is loaded (node/server/host/host_redis_load.h). */
static int64_t plausible_time(const struct eval *eval, int64_t unix_ms)
{
    const int64_t year_ms = INT64_C(365) * 24 * 3600 * 1000;
    const int64_t now_ms = (int64_t)eval->now.wall_ms;
    return eval->core->config->is_redis_server && unix_ms > now_ms + year_ms ? now_ms : unix_ms;
}

static int64_t log_time(const struct eval *eval, int64_t unix_ms)
{
    return stream_log_time(eval->now, unix_ms < 0 ? 0 : plausible_time(eval, unix_ms));
}

static void restore_group(struct restore_state *to, const struct rdb_stream_item *item)
{
    const struct entries *stream = &to->stream;
    if (stream_groups_find(stream, task_copy(stream->eval, item->bytes), &to->group))
        task_fail(stream->eval, DUMP_BAD_FORMAT);
    to->group.is.last = item->id;
    /* A stream without entries may be the first chunk of a kvctl import. */
    to->group.is.read_count = to->is_old && stream->metadata->count > 0
                                  ? stream_groups_entries_read_at(stream, item->id)
                                  : (int64_t)item->count;
    stream_groups_add(&to->group);
}

/* During a rolling upgrade, settings and counters are dropped, as in release 0.4. A live record is an error then. */
static void restore_producer_item(struct restore_state *to, const struct rdb_stream_item *item)
{
    struct eval *eval = to->stream.eval;
    struct stream_dedup *dedup = &to->dedup;
    if (item->kind == RDB_STREAM_SETTINGS) {
        *dedup = stream_dedup_open(&to->stream);
        dedup->oldest = stream_notes_oldest_live(item->settings.duration_s, eval_now(eval).wall_ms);
        if (!stream_notes_same_settings(item->settings, dedup->settings) &&
            stream_entries_may_extend(eval))
            stream_dedup_configure(dedup, item->settings);
    } else if (item->kind == RDB_STREAM_PRODUCER) {
        to->producer = task_copy(eval, item->bytes);
        dedup->exists = true;
    } else if (item->kind == RDB_STREAM_RECORD) {
        const struct stream_dedup_name name = stream_dedup_name(eval, to->producer, item->bytes);
        stream_dedup_load(dedup, &name, item->id);
    } else if ((dedup->exists || item->counters.added_count > 0) &&
               stream_entries_may_extend(eval)) {
        dedup->counters = item->counters;
        stream_dedup_put_counters(dedup);
    }
}

/* If this shard has a member that is too old for an index, ids decide the order of deliveries. */
static void restore_index(struct restore_state *to, const struct rdb_stream_item *item)
{
    struct eval *eval = to->stream.eval;
    if (!stream_groups_find(&to->stream, task_copy(eval, item->bytes), &to->group))
        task_fail(eval, DUMP_BAD_FORMAT);
    if (stream_entries_may_extend(eval)) stream_groups_index(&to->group);
}

static void restore_delivery(const struct restore_state *to, struct stream_id id)
{
    struct pending pending;
    if (!stream_groups_find_pending(&to->group, id, &pending))
        task_fail(to->stream.eval, DUMP_BAD_FORMAT);
    stream_groups_assign(&to->group, &pending, pending.is);
}

static void restore_item(struct restore_state *to, const struct rdb_stream_item *item)
{
    const struct entries *stream = &to->stream;
    struct eval *eval = stream->eval;
    struct pending pending = {.id = item->id};
    switch (item->kind) {
    case RDB_STREAM_ENTRY:
        stream_entries_append(stream,
                              &(struct stream_entries_entry){.id = item->id, .value = item->bytes});
        break;
    case RDB_STREAM_HEAD:
        stream->metadata->last = item->id;
        stream->metadata->added_count = item->count;
        if (!stream_id_is_zero(item->deleted)) stream_entries_note_deleted(stream, item->deleted);
        break;
    case RDB_STREAM_GROUP: restore_group(to, item); break;
    case RDB_STREAM_CONSUMER:
        if (stream_groups_find_consumer(&to->group, item->bytes, &to->consumer))
            task_fail(eval, DUMP_BAD_FORMAT);
        to->consumer.is.seen_ms = log_time(eval, item->time_ms);
        to->consumer.is.active_ms = stream_log_time(eval->now,
                                                    plausible_time(eval, item->active_ms));
        stream_groups_add_consumer(&to->consumer);
        break;
    case RDB_STREAM_PENDING:
        stream_groups_assign(&to->group, &pending,
                             (struct stream_pending){to->consumer.is.number,
                                                     log_time(eval, item->time_ms), item->count});
        break;
    case RDB_STREAM_RELEASED:
        stream_groups_index(&to->group);
        stream_groups_release(&to->group, &pending, item->count);
        break;
    case RDB_STREAM_INDEX: restore_index(to, item); break;
    case RDB_STREAM_DELIVERY: restore_delivery(to, item->id); break;
    default: restore_producer_item(to, item);
    }
}

void cmd_dump_restore_stream(struct eval *eval, struct rdb_reader *reader, uint64_t expiry_ms,
                             bool has_passed)
{
    struct rdb_stream from = {
        .reader = reader, .index = task_buf(eval), .is_copy = cmd_dump_is_copy(eval)};
    struct restore_state to = {.is_old = rdb_stream_is_old(reader)};
    struct rdb_stream_item item;
    if (!has_passed) {
        to.stream = stream_entries_create(eval, eval->args[1], expiry_ms);
        stream_entries_change(&to.stream, EVENT_RESTORE);
    }
    while (rdb_stream_read(&from, &item)) {
        task_work(eval, 1);
        if (!has_passed) restore_item(&to, &item);
    }
    cmd_dump_check_end(eval, reader);
}
