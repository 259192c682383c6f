/* cmd_dump_stream.c - DUMP and RESTORE of streams (node/types/rdb_stream.h). */
#include "node/commands/data/cmd_dump.h"
#include "node/types/rdb_stream.h"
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
}

void cmd_dump_stream(struct eval *eval, const struct rdb_writer *to)
{
    const struct entries stream = stream_entries_open(eval, eval->args[1]);
    const struct rdb_stream_item head = {.id = stream.metadata->last,
                                         .count = stream.metadata->added_count,
                                         .deleted = stream_entries_deleted(&stream)};
    struct rdb_stream_writer writer = {.to = *to, .pack = task_buf(eval)};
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
    rdb_stream_write_end(&writer);
}

/* ---- RESTORE -------------------------------------------------------------------------------------------- */

struct restore_state {
    struct entries stream;
    bool is_old;
    struct group
        group; /* Only the numbers of the group and the consumer stay valid between items. */
    struct consumer consumer;
};

static int64_t log_time(const struct eval *eval, int64_t unix_ms)
{
    return stream_log_time(eval->now, unix_ms < 0 ? 0 : unix_ms);
}

static void restore_group(struct restore_state *to, const struct rdb_stream_item *item)
{
    const struct entries *stream = &to->stream;
    if (stream_groups_find(stream, item->bytes, &to->group))
        task_fail(stream->eval, DUMP_BAD_FORMAT);
    to->group.is.last = item->id;
    /* A stream without entries may be the first chunk of a kvctl import. */
    to->group.is.read_count = to->is_old && stream->metadata->count > 0
                                  ? stream_groups_entries_read_at(stream, item->id)
                                  : (int64_t)item->count;
    stream_groups_add(&to->group);
}

static void restore_item(struct restore_state *to, const struct rdb_stream_item *item)
{
    const struct entries *stream = &to->stream;
    struct eval *eval = stream->eval;
    struct pending pending = {
        .id = item->id,
        .is = {.delivered_ms = log_time(eval, item->time_ms), .delivery_count = item->count}};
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
        to->consumer.is.active_ms = stream_log_time(eval->now, item->active_ms);
        stream_groups_add_consumer(&to->consumer);
        break;
    case RDB_STREAM_PENDING:
        stream_groups_assign(&to->group, &pending, to->consumer.is.number);
        break;
    }
}

void cmd_dump_restore_stream(struct eval *eval, struct rdb_reader *reader, uint64_t expiry_ms,
                             bool has_passed)
{
    struct rdb_stream from = {.reader = reader, .index = task_buf(eval)};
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
