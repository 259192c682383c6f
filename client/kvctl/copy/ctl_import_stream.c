/* A stream that is too large for one command: it is built under the name import.partial.
 *
 * Its groups go first, in one RESTORE, if they fit into a value. That keeps all of their state. Larger ones are built
 * after the entries with XGROUP and XCLAIM, which restart the idle times of consumers. XCLAIM takes only entries that
 * exist, so a placeholder stands in for each pending entry that the source has trimmed or deleted. */
#include "client/kvctl/copy/ctl_import.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "storage/base/mem.h"

#define IDS_COUNT 512u /* of one XCLAIM or XDEL */

struct builder {
    struct ctl_import *import;
    const struct rdb_value *value;
    struct rdb_reader reader;
    struct rdb_stream stream;
    struct buf pending;           /* struct stream_id of all groups, in ascending order */
    uint64_t placeholder_count;   /* Placeholder ids overwrite the start of that buffer. */
    struct stream_id first;       /* id of the first entry; 0-0 if there is none */
    struct buf group, consumer;   /* the current names */
    struct rdb_stream_item claim; /* time and count of the ids below */
    uint32_t id_count;
    struct stream_id ids[IDS_COUNT];
};

static void rewind_stream(struct builder *builder)
{
    rdb_read_begin(&builder->reader, builder->value, &builder->import->room);
    builder->stream = (struct rdb_stream){.reader = &builder->reader,
                                          .index = &builder->import->bufs[3]};
}

static bool next(struct builder *builder, struct rdb_stream_item *item)
{
    return ctl_import_is_running(builder->import) && ctl_import_next_item(&builder->stream, item);
}

/* ---- entries --------------------------------------------------------------------------------- */

static void send_entry(struct ctl_import *import, const struct rdb_stream_item *entry)
{
    char text[STREAM_ID_TEXT_SIZE];
    struct slice value = entry->bytes;
    struct slice string;
    uint64_t count = 0;
    CHECK(stream_read_count(&value, &count));
    struct kv_bytes *args = mem_alloc((3 + count) * sizeof *args);
    args[0] = kv_text("XADD");
    args[1] = kv_text(import->partial);
    args[2] = ctl_bytes(stream_id_text(entry->id, text));
    for (uint64_t i = 0; i < count; i++) {
        CHECK(stream_read_string(&value, &string));
        args[3 + i] = ctl_bytes(string);
    }
    ctl_import_queue(import, args, 3 + count);
    mem_free(args);
}

static void send_head(struct ctl_import *import, const struct rdb_stream_item *head)
{
    char last[STREAM_ID_TEXT_SIZE];
    char deleted[STREAM_ID_TEXT_SIZE];
    char added[RDB_DIGITS_SIZE];
    const struct kv_bytes args[] = {kv_text("XSETID"),
                                    kv_text(import->partial),
                                    ctl_bytes(stream_id_text(head->id, last)),
                                    kv_text("ENTRIESADDED"),
                                    ctl_digits(head->count, added),
                                    kv_text("MAXDELETEDID"),
                                    ctl_bytes(stream_id_text(head->deleted, deleted))};
    ctl_import_queue(import, args, 7);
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
        if (item.kind == RDB_STREAM_PENDING) buf_append(ids, &item.id, sizeof item.id);
    }
    if (ids->size > 0) qsort(ids->data, ids->size / sizeof item.id, sizeof item.id, compare_ids);
}

/* Adds placeholders for the pending ids from @at on that are below @entry, or for all if @entry is NULL. Returns the
 * position at which to resume. */
static uint64_t send_placeholders(struct builder *builder, uint64_t at,
                                  const struct stream_id *entry)
{
    char text[STREAM_ID_TEXT_SIZE];
    struct stream_id *ids = (void *)builder->pending.data;
    const uint64_t count = builder->pending.size / sizeof *ids;
    for (; at < count && ctl_import_is_running(builder->import); at++) {
        const int order = entry != NULL ? stream_id_compare(ids[at], *entry) : -1;
        if (order > 0) break;
        /* Several groups may have the same id. */
        if (order == 0 || (at + 1 < count && compare_ids(ids + at, ids + at + 1) == 0)) continue;
        const struct kv_bytes args[] = {kv_text("XADD"), kv_text(builder->import->partial),
                                        ctl_bytes(stream_id_text(ids[at], text)), kv_text("-"),
                                        kv_text("-")};
        ctl_import_queue(builder->import, args, 5);
        ids[builder->placeholder_count++] = ids[at];
    }
    return at;
}

/* Queues one command made of @head, builder.ids and @tail. */
static void send_ids(struct builder *builder, const struct kv_bytes *head, size_t head_count,
                     const struct kv_bytes *tail, size_t tail_count)
{
    char texts[IDS_COUNT][STREAM_ID_TEXT_SIZE];
    struct kv_bytes args[IDS_COUNT + 16];
    size_t count = 0;
    CHECK(head_count + tail_count <= 16);
    if (builder->id_count == 0) return;
    for (size_t i = 0; i < head_count; i++) args[count++] = head[i];
    for (uint32_t i = 0; i < builder->id_count; i++)
        args[count++] = ctl_bytes(stream_id_text(builder->ids[i], texts[i]));
    for (size_t i = 0; i < tail_count; i++) args[count++] = tail[i];
    ctl_import_queue(builder->import, args, count);
    builder->id_count = 0;
}

/* Placeholders before the first entry are trimmed, because XDEL would record a deletion that the source may not
 * have. */
static void remove_placeholders(struct builder *builder)
{
    char text[STREAM_ID_TEXT_SIZE];
    const struct stream_id *ids = (void *)builder->pending.data;
    const struct kv_bytes key = kv_text(builder->import->partial);
    const struct kv_bytes delete[] = {kv_text("XDEL"), key};
    const uint64_t count = builder->placeholder_count;
    const bool is_empty = stream_id_is_zero(builder->first);
    uint64_t at = 0;
    for (; at < count && (is_empty || stream_id_compare(ids[at], builder->first) < 0); at++) {
        const struct kv_bytes trim[] = {kv_text("XTRIM"), key, kv_text("MINID"),
                                        ctl_bytes(stream_id_text(ids[at], text))};
        if (at % IDS_COUNT == IDS_COUNT - 1) ctl_import_queue(builder->import, trim, 4);
    }
    const struct kv_bytes trim[] = {kv_text("XTRIM"), key, kv_text(is_empty ? "MAXLEN" : "MINID"),
                                    is_empty ? kv_text("0")
                                             : ctl_bytes(stream_id_text(builder->first, text))};
    if (at > 0) ctl_import_queue(builder->import, trim, 4);
    for (; at < count; at++) {
        builder->ids[builder->id_count++] = ids[at];
        if (builder->id_count == IDS_COUNT || at + 1 == count)
            send_ids(builder, delete, 2, NULL, 0);
    }
}

/* ---- groups ---------------------------------------------------------------------------------- */

static void send_claim(struct builder *builder)
{
    char time[RDB_DIGITS_SIZE];
    char count[RDB_DIGITS_SIZE];
    const int64_t time_ms = builder->claim.time_ms;
    const struct kv_bytes head[] = {kv_text("XCLAIM"), kv_text(builder->import->partial),
                                    ctl_bytes(buf_slice(&builder->group)),
                                    ctl_bytes(buf_slice(&builder->consumer)), kv_text("0")};
    const struct kv_bytes tail[] = {
        kv_text("TIME"),       ctl_digits(time_ms > 0 ? (uint64_t)time_ms : 0, time),
        kv_text("RETRYCOUNT"), ctl_digits(builder->claim.count, count),
        kv_text("FORCE"),      kv_text("JUSTID")};
    send_ids(builder, head, 5, tail, 6);
}

static void send_group(struct ctl_import *import, const struct rdb_stream_item *group)
{
    char last[STREAM_ID_TEXT_SIZE];
    char read[RDB_DIGITS_SIZE];
    (void)snprintf(read, sizeof read, "%" PRId64, (int64_t)group->count);
    const struct kv_bytes args[] = {kv_text("XGROUP"),
                                    kv_text("CREATE"),
                                    kv_text(import->partial),
                                    ctl_bytes(group->bytes),
                                    ctl_bytes(stream_id_text(group->id, last)),
                                    kv_text("ENTRIESREAD"),
                                    kv_text(read),
                                    kv_text("MKSTREAM")};
    ctl_import_queue(import, args, 8);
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
    struct buf *name = item->kind == RDB_STREAM_GROUP ? &builder->group : &builder->consumer;
    name->size = 0;
    buf_append(name, item->bytes.data, item->bytes.size);
    if (item->kind == RDB_STREAM_GROUP) {
        send_group(builder->import, item);
        return;
    }
    const struct kv_bytes args[] = {kv_text("XGROUP"), kv_text("CREATECONSUMER"),
                                    kv_text(builder->import->partial),
                                    ctl_bytes(buf_slice(&builder->group)), ctl_bytes(item->bytes)};
    ctl_import_queue(builder->import, args, 5);
}

/* ---- the whole stream ------------------------------------------------------------------------ */

static void restore_groups(struct builder *builder, struct slice groups, uint64_t item_count)
{
    struct ctl_import *import = builder->import;
    struct buf *payload = &import->bufs[2];
    rewind_stream(builder);
    payload->size = 0;
    buf_u8(payload, builder->value->code);
    rdb_stream_put_groups(&builder->reader, groups, payload);
    ctl_import_restore(
        import, &(struct rdb_entry){.key = slice_text(import->partial), .value = *builder->value},
        item_count);
}

void ctl_import_stream(struct ctl_import *import, const struct rdb_value *value,
                       struct slice groups, uint64_t item_count)
{
    struct builder builder = {.import = import, .value = value};
    struct rdb_stream_item item = {0};
    const bool is_restored = groups.size + 2 * RDB_FRAME_SIZE <= import->value_size_max;
    uint64_t at = 0;
    if (is_restored) {
        restore_groups(&builder, groups, item_count);
    } else {
        collect_pending(&builder);
    }
    rewind_stream(&builder);
    while (next(&builder, &item) && item.kind == RDB_STREAM_ENTRY) {
        if (stream_id_is_zero(builder.first)) builder.first = item.id;
        at = send_placeholders(&builder, at, &item.id);
        send_entry(import, &item);
    }
    const struct rdb_stream_item head = item;
    if (!is_restored) {
        (void)send_placeholders(&builder, at, NULL); /* There are no more. */
        while (next(&builder, &item)) add_group_item(&builder, &item);
        send_claim(&builder);
        remove_placeholders(&builder);
    }
    send_head(import, &head);
    buf_close(&builder.pending);
    buf_close(&builder.group);
    buf_close(&builder.consumer);
}
