/* A stream that is too large for one command: it is built under the name target.partial.
 *
 * Its groups go first, in one RESTORE, if they fit into a value. That keeps all of their state. Larger ones are built
 * after the entries with XGROUP and XCLAIM, which restart the idle times of consumers. XCLAIM takes only entries that
 * exist, so a placeholder stands in for each pending or recorded entry that the source has trimmed or deleted. */
#include "client/kvctl/copy/target.h"

#include <stdlib.h>

#include "client/kvctl/copy/stream_state.h"

#define IDS_COUNT 512u /* of one XCLAIM or XDEL */

struct builder {
    struct target *target;
    struct slice key;
    const struct rdb_value *value;
    struct rdb_reader reader;
    struct rdb_stream stream;
    struct buf pending;                   /* struct stream_id of all groups, in ascending order */
    uint64_t placeholder_count;           /* Placeholder ids overwrite the start of that buffer. */
    struct stream_id first;               /* id of the first entry; 0-0 if there is none */
    struct buf group, consumer, producer; /* the current names */
    struct rdb_stream_item claim;         /* time and count of the ids below */
    uint32_t id_count;
    struct stream_id ids[IDS_COUNT];
};

static void rewind_stream(struct builder *builder)
{
    rdb_read_begin(&builder->reader, builder->value, &builder->target->import->room);
    builder->stream = (struct rdb_stream){.reader = &builder->reader,
                                          .index = &builder->target->import->bufs[3]};
}

static bool next(struct builder *builder, struct rdb_stream_item *item)
{
    return target_is_ok(builder->target) && ctl_import_next_item(&builder->stream, item);
}

/* ---- entries --------------------------------------------------------------------------------- */

static void send_entry(const struct builder *builder, const struct rdb_stream_item *entry)
{
    struct slice value = entry->bytes;
    struct slice string;
    uint64_t count = 0;
    CHECK(stream_read_count(&value, &count));
    struct buf *out = target_begin_command(builder->target, 3 + count);
    resp_put_text(out, "XADD");
    resp_put_bulk(out, builder->key);
    resp_put_bulk(out, TARGET_ID(entry->id));
    for (uint64_t i = 0; i < count; i++) {
        CHECK(stream_read_string(&value, &string));
        resp_put_bulk(out, string);
    }
}

/* ---- placeholders ---------------------------------------------------------------------------- */

static int compare_ids(const void *a, const void *b)
{
    return stream_id_compare(*(const struct stream_id *)a, *(const struct stream_id *)b);
}

static void collect_pending(struct builder *builder)
{
    struct buf *ids = &builder->pending;
    struct rdb_stream_item item;
    rewind_stream(builder);
    while (next(builder, &item)) {
        if (item.kind == RDB_STREAM_PENDING || item.kind == RDB_STREAM_RELEASED ||
            item.kind == RDB_STREAM_RECORD)
            buf_append(ids, &item.id, sizeof item.id);
    }
    if (ids->size > 0) qsort(ids->data, ids->size / sizeof item.id, sizeof item.id, compare_ids);
}

/* Adds placeholders for the pending ids from @at on that are below @entry, or for all if @entry is NULL. Returns the
 * position at which to resume. */
static uint64_t send_placeholders(struct builder *builder, uint64_t at,
                                  const struct stream_id *entry)
{
    struct stream_id *ids = (void *)builder->pending.data;
    const uint64_t count = builder->pending.size / sizeof *ids;
    for (; at < count && target_is_ok(builder->target); at++) {
        const int order = entry != NULL ? stream_id_compare(ids[at], *entry) : -1;
        if (order > 0) break;
        /* Several groups may have the same id. */
        if (order == 0 || (at + 1 < count && compare_ids(ids + at, ids + at + 1) == 0)) continue;
        target_add(builder->target, TARGET_COMMAND("XADD", builder->key, TARGET_ID(ids[at]),
                                                   slice_text("-"), slice_text("-")));
        ids[builder->placeholder_count++] = ids[at];
    }
    return at;
}

/* Queues one command made of @head, builder.ids and @tail. */
static void send_ids(struct builder *builder, const struct slice *head, uint32_t head_count,
                     const struct slice *tail, uint32_t tail_count)
{
    if (builder->id_count == 0) return;
    struct buf *out = target_begin_command(builder->target,
                                           head_count + builder->id_count + tail_count);
    for (uint32_t i = 0; i < head_count; i++) resp_put_bulk(out, head[i]);
    for (uint32_t i = 0; i < builder->id_count; i++) resp_put_bulk(out, TARGET_ID(builder->ids[i]));
    for (uint32_t i = 0; i < tail_count; i++) resp_put_bulk(out, tail[i]);
    builder->id_count = 0;
}

static void send_trim(const struct builder *builder, const char *strategy, struct slice threshold)
{
    target_add(builder->target,
               TARGET_COMMAND("XTRIM", builder->key, slice_text(strategy), threshold));
}

/* Placeholders before the first entry are trimmed, because XDEL would record a deletion that the source may not
 * have. */
static void remove_placeholders(struct builder *builder)
{
    const struct stream_id *ids = (void *)builder->pending.data;
    const uint64_t count = builder->placeholder_count;
    const bool is_empty = stream_id_is_zero(builder->first);
    uint64_t at = 0;
    for (; at < count && (is_empty || stream_id_compare(ids[at], builder->first) < 0); at++) {
        if (at % IDS_COUNT == IDS_COUNT - 1) send_trim(builder, "MINID", TARGET_ID(ids[at]));
    }
    if (at > 0 && is_empty) send_trim(builder, "MAXLEN", slice_text("0"));
    if (at > 0 && !is_empty) send_trim(builder, "MINID", TARGET_ID(builder->first));
    for (; at < count; at++) {
        builder->ids[builder->id_count++] = ids[at];
        if (builder->id_count == IDS_COUNT || at + 1 == count)
            send_ids(builder, TARGET_COMMAND("XDEL", builder->key), NULL, 0);
    }
}

/* ---- released entries and deduplication records ---------------------------------------------- */

void target_note_downgrade(struct ctl_import *import, struct slice key)
{
    char text[CTL_IMPORT_TEXT_SIZE];
    if (import->has_noted_downgrade) return;
    import->has_noted_downgrade = true;
    ctl_note(import->ctl, &import->progress,
             "the target is not Redis 8.8 or newer: streams such as \"%s\" lose their IDMP records "
             "and settings, and entries released by XNACK go to the consumer %s",
             ctl_import_key_text(key, text), STREAM_STATE_PLACEHOLDER);
}

void target_add_release(struct target *target, struct slice key, struct slice group,
                        struct stream_id id, uint64_t delivery_count)
{
    target_add(target, TARGET_COMMAND("XNACK", key, group, slice_text("FAIL"), slice_text("IDS"),
                                      slice_text("1"), TARGET_ID(id), slice_text("RETRYCOUNT"),
                                      TARGET_NUMBER(delivery_count), slice_text("FORCE")));
}

void target_add_settings(struct target *target, struct slice key, uint64_t duration_s,
                         uint64_t record_max)
{
    target_add(target, TARGET_COMMAND("XCFGSET", key, slice_text("IDMP-DURATION"),
                                      TARGET_NUMBER(duration_s), slice_text("IDMP-MAXSIZE"),
                                      TARGET_NUMBER(record_max)));
}

/* No command sets the counters. */
static void add_extension(struct builder *builder, const struct rdb_stream_item *item)
{
    struct target *target = builder->target;
    const struct stream_settings settings = item->settings;
    if (item->kind == RDB_STREAM_RELEASED) {
        target_add_release(target, builder->key, buf_slice(&builder->group), item->id, item->count);
    } else if (item->kind == RDB_STREAM_SETTINGS) {
        /* Redis may have other defaults, and an older cluster lacks the command. */
        if (!target->is_cluster || !stream_notes_same_settings(settings, STREAM_SETTINGS_DEFAULT))
            target_add_settings(target, builder->key, settings.duration_s, settings.record_max);
    } else if (item->kind == RDB_STREAM_PRODUCER) {
        builder->producer.size = 0;
        buf_append(&builder->producer, item->bytes.data, item->bytes.size);
    } else if (item->kind == RDB_STREAM_RECORD) {
        target_add(target,
                   TARGET_COMMAND("XIDMPRECORD", builder->key, buf_slice(&builder->producer),
                                  item->bytes, TARGET_ID(item->id)));
    }
}

/* ---- groups ---------------------------------------------------------------------------------- */

static void send_claim(struct builder *builder)
{
    const int64_t time_ms = builder->claim.time_ms;
    send_ids(builder,
             TARGET_COMMAND("XCLAIM", builder->key, buf_slice(&builder->group),
                            buf_slice(&builder->consumer), slice_text("0")),
             TARGET_COMMAND("TIME", TARGET_NUMBER(time_ms > 0 ? time_ms : 0),
                            slice_text("RETRYCOUNT"), TARGET_NUMBER(builder->claim.count),
                            slice_text("FORCE"), slice_text("JUSTID")));
}

/* Entries that were delivered together are claimed together. */
static void add_group_item(struct builder *builder, const struct rdb_stream_item *item)
{
    if (item->kind != RDB_STREAM_PENDING || item->time_ms != builder->claim.time_ms ||
        item->count != builder->claim.count || builder->id_count == IDS_COUNT) {
        send_claim(builder);
    }
    if (item->kind == RDB_STREAM_PENDING) {
        builder->claim = *item;
        builder->ids[builder->id_count++] = item->id;
        return;
    }
    if (item->kind >= RDB_STREAM_RELEASED) {
        add_extension(builder, item);
        return;
    }
    struct buf *name = item->kind == RDB_STREAM_GROUP ? &builder->group : &builder->consumer;
    name->size = 0;
    buf_append(name, item->bytes.data, item->bytes.size);
    if (item->kind == RDB_STREAM_GROUP) {
        target_add(builder->target,
                   TARGET_COMMAND("XGROUP", slice_text("CREATE"), builder->key, item->bytes,
                                  TARGET_ID(item->id), slice_text("ENTRIESREAD"),
                                  TARGET_NUMBER(item->count), slice_text("MKSTREAM")));
    } else {
        target_add(builder->target,
                   TARGET_COMMAND("XGROUP", slice_text("CREATECONSUMER"), builder->key,
                                  buf_slice(&builder->group), item->bytes));
    }
}

/* ---- the whole stream ------------------------------------------------------------------------ */

static void restore_groups(struct builder *builder, struct slice groups)
{
    struct buf *payload = &builder->target->import->bufs[2];
    rewind_stream(builder);
    payload->size = 0;
    buf_u8(payload, builder->value->code);
    rdb_stream_put_groups(&builder->reader, groups, payload);
    target_restore(builder->target,
                   &(struct rdb_entry){.key = builder->key, .value = *builder->value});
}

void target_build_stream(struct target *target, const struct rdb_value *value, struct slice groups)
{
    struct builder builder = {.target = target, .key = slice_text(target->partial), .value = value};
    struct rdb_stream_item item = {0};
    const bool is_restored = groups.size + 2 * RDB_FRAME_SIZE <= target->import->value_size_max;
    uint64_t at = 0;
    if (is_restored) {
        restore_groups(&builder, groups);
    } else {
        collect_pending(&builder);
    }
    rewind_stream(&builder);
    while (next(&builder, &item) && item.kind == RDB_STREAM_ENTRY) {
        if (stream_id_is_zero(builder.first)) builder.first = item.id;
        at = send_placeholders(&builder, at, &item.id);
        send_entry(&builder, &item);
    }
    const struct rdb_stream_item head = item;
    if (!is_restored) {
        (void)send_placeholders(&builder, at, NULL); /* There are no more. */
        while (next(&builder, &item)) add_group_item(&builder, &item);
        send_claim(&builder);
        remove_placeholders(&builder);
    }
    target_add(target, TARGET_COMMAND("XSETID", builder.key, TARGET_ID(head.id),
                                      slice_text("ENTRIESADDED"), TARGET_NUMBER(head.count),
                                      slice_text("MAXDELETEDID"), TARGET_ID(head.deleted)));
    buf_close(&builder.pending);
    buf_close(&builder.group);
    buf_close(&builder.producer);
    buf_close(&builder.consumer);
}
