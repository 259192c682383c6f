/* Reads a key from the cluster in pages and computes its digest. */
#include "client/kvctl/copy/ctl_import_digest.h"

#include <stdio.h>

#include "node/types/score.h"
#include "node/types/type.h"

#define PAGE_SIZE (512u * KIB) /* Half of the smallest output-limit. */
#define PAGE_COUNT_FIRST 16u
#define PAGE_COUNT_MAX 1000u

struct pager {
    struct ctl_import *import;
    struct ctl_digest *digest;
    struct kv_bytes key;
    uint64_t page_count; /* elements to request next */
    struct buf scratch;
};

static const struct kv_reply nil = {.type = KV_NIL};

static struct slice text_of(const struct kv_reply *reply)
{
    return slice_of(reply->data, reply->size);
}

static const struct kv_reply *item_of(const struct kv_reply *reply, size_t at)
{
    return at < reply->count ? &reply->items[at] : &nil;
}

static struct stream_id id_of(const struct kv_reply *reply)
{
    struct stream_id id = {0};
    return stream_id_parse(text_of(reply), 0, &id) ? id : (struct stream_id){0};
}

/* Returns the reply, which is valid until the next call, or a nil if the import has failed. With @may_shrink, returns
 * NULL after halving the page size if the node rejects the command, as it does when the reply is too large. */
static const struct kv_reply *request(struct pager *pager, const struct kv_bytes *args,
                                      size_t count, bool may_shrink)
{
    char text[CTL_IMPORT_TEXT_SIZE];
    struct ctl_import *import = pager->import;
    const struct kv_reply *reply = NULL;
    if (!ctl_import_is_running(import)) return &nil;
    if (import->flushed != NULL) import->flushed(import->context);
    const enum kv_err err = kv_command(import->place->kv, KV_READ, args, count, &reply);
    if (err == KV_OK) return reply;
    if (err == KV_ERR_FAILED && may_shrink && pager->page_count > 1) {
        pager->page_count /= 2;
        return NULL;
    }
    /* XINFO and XPENDING fail for a stream that has expired meanwhile. */
    if (err == KV_ERR_FAILED && ctl_digest_is_expiring(pager->digest, pager->digest->expiry_ms))
        return &nil;
    ctl_import_fail(import, ctl_exit_of(err), kv_err_name(err),
                    "cannot read the key \"%s\" from the cluster to verify it: %s",
                    ctl_import_key_text(slice_of(pager->key.data, pager->key.size), text),
                    kv_message(import->place->kv));
    return &nil;
}

/* Adjusts the page size after a page of @size bytes. */
static void resize_page(struct pager *pager, uint64_t size)
{
    if (size > PAGE_SIZE) {
        pager->page_count = 1 + (pager->page_count - 1) * PAGE_SIZE / size;
    } else if (size < PAGE_SIZE / 2) {
        pager->page_count *= 2;
        if (pager->page_count > PAGE_COUNT_MAX) pager->page_count = PAGE_COUNT_MAX;
    }
}

/* ---- strings and lists ----------------------------------------------------------------------- */

static const struct kv_reply *request_range(struct pager *pager, const char *command,
                                            uint64_t first, uint64_t count)
{
    char digits[2][RDB_DIGITS_SIZE];
    const struct kv_bytes args[] = {kv_text(command), pager->key, ctl_digits(first, digits[0]),
                                    ctl_digits(first + count - 1, digits[1])};
    return request(pager, args, 4, true);
}

/* Each GETRANGE costs the node as much as the whole value, so its pages are as large as output-limit allows. */
static void read_string(struct pager *pager)
{
    struct buf *value = &pager->scratch;
    pager->page_count = VALUE_SIZE_MAX / PAGE_SIZE;
    for (;;) {
        const uint64_t size = pager->page_count * PAGE_SIZE;
        const struct kv_reply *page = request_range(pager, "GETRANGE", value->size, size);
        if (page == NULL) continue;
        buf_append(value, page->data, page->size);
        if (page->size < size) break;
    }
    ctl_digest_add(pager->digest, KEY_STRING, &(struct element){.value = buf_slice(value)}, 0);
}

static void read_list(struct pager *pager)
{
    for (uint64_t rank = 0;;) {
        const struct kv_reply *page = request_range(pager, "LRANGE", rank, pager->page_count);
        uint64_t size = 0;
        if (page == NULL) continue;
        if (page->count == 0) return;
        for (size_t i = 0; i < page->count; i++) {
            const struct element element = {.value = text_of(&page->items[i])};
            ctl_digest_add(pager->digest, KEY_LIST, &element, rank++);
            size += element.value.size;
        }
        resize_page(pager, size);
    }
}

/* ---- sets, sorted sets and hashes ------------------------------------------------------------ */

/* The names and values of @count fields are in pager.scratch. */
static void add_fields(struct pager *pager, uint64_t count)
{
    char digits[RDB_DIGITS_SIZE];
    struct kv_bytes args[4 + PAGE_COUNT_MAX] = {kv_text("HPEXPIRETIME"), pager->key,
                                                kv_text("FIELDS")};
    struct slice values[PAGE_COUNT_MAX];
    struct reader in = reader_of(buf_slice(&pager->scratch));
    while (count > 0) {
        const uint64_t part_count = count < PAGE_COUNT_MAX ? count : PAGE_COUNT_MAX;
        args[3] = ctl_digits(part_count, digits);
        for (uint64_t i = 0; i < part_count; i++) {
            args[4 + i] = ctl_bytes(reader_sized(&in));
            values[i] = reader_sized(&in);
        }
        const struct kv_reply *expiries = request(pager, args, 4 + part_count, false);
        for (uint64_t i = 0; i < part_count; i++) {
            const int64_t expiry_ms = item_of(expiries, i)->integer;
            const struct element field = {.name = slice_of(args[4 + i].data, args[4 + i].size),
                                          .value = values[i],
                                          .expiry_ms = expiry_ms > 0 ? (uint64_t)expiry_ms : 0};
            /* -2 means that the field has expired since the scan. */
            if (expiry_ms != -2) ctl_digest_add(pager->digest, KEY_HASH, &field, 0);
        }
        count -= part_count;
    }
}

static void add_scanned(struct pager *pager, enum key_type type, const struct kv_reply *items)
{
    uint64_t size = 0;
    pager->scratch.size = 0;
    for (size_t i = 0; i < items->count; i++) size += items->items[i].size;
    resize_page(pager, size);
    if (type == KEY_HASH) {
        for (size_t i = 0; i < items->count; i++)
            buf_sized(&pager->scratch, text_of(&items->items[i]));
        add_fields(pager, items->count / 2);
        return;
    }
    for (size_t i = 0; i < items->count; i += type_table[type].has_score ? 2 : 1) {
        struct element member = {.name = text_of(&items->items[i])};
        /* A score that does not parse makes the digest differ. */
        if (type_table[type].has_score)
            (void)score_parse(text_of(item_of(items, i + 1)), &member.score);
        ctl_digest_add(pager->digest, type, &member, 0);
    }
}

/* A scan of the cluster returns each element exactly once. */
static void read_scan(struct pager *pager, enum key_type type, const char *command)
{
    char cursor[RDB_DIGITS_SIZE] = "0";
    char digits[RDB_DIGITS_SIZE];
    for (;;) {
        const struct kv_bytes args[] = {kv_text(command), pager->key, kv_text(cursor),
                                        kv_text("COUNT"), ctl_digits(pager->page_count, digits)};
        const struct kv_reply *page = request(pager, args, 5, true);
        if (page == NULL) continue;
        if (item_of(page, 0)->type != KV_STRING) return;
        (void)snprintf(cursor, sizeof cursor, "%s", page->items[0].data);
        add_scanned(pager, type, item_of(page, 1));
        if (strcmp(cursor, "0") == 0) return;
    }
}

/* ---- streams --------------------------------------------------------------------------------- */

static void read_entries(struct pager *pager)
{
    char text[STREAM_ID_TEXT_SIZE];
    char digits[RDB_DIGITS_SIZE];
    struct buf *value = &pager->scratch;
    for (struct rdb_stream_item item = {.kind = RDB_STREAM_ENTRY};;) {
        const struct kv_bytes args[] = {
            kv_text("XRANGE"), pager->key,       ctl_bytes(stream_id_text(item.id, text)),
            kv_text("+"),      kv_text("COUNT"), ctl_digits(pager->page_count, digits)};
        const struct kv_reply *page = request(pager, args, 6, true);
        uint64_t size = 0;
        if (page == NULL) continue;
        for (size_t i = 0; i < page->count; i++) {
            const struct kv_reply *strings = item_of(&page->items[i], 1);
            value->size = 0;
            stream_put_count(value, strings->count);
            for (size_t at = 0; at < strings->count; at++)
                stream_put_string(value, text_of(&strings->items[at]));
            item.id = id_of(item_of(&page->items[i], 0));
            item.bytes = buf_slice(value);
            ctl_digest_add_item(pager->digest, &item);
            size += value->size;
        }
        if (page->count == 0 || !stream_id_next(&item.id)) return;
        resize_page(pager, size);
    }
}

static void read_pending(struct pager *pager, struct slice group, struct slice consumer,
                         uint64_t left)
{
    char text[STREAM_ID_TEXT_SIZE];
    char digits[RDB_DIGITS_SIZE];
    struct rdb_stream_item item = {.kind = RDB_STREAM_PENDING};
    while (left > 0) {
        const struct kv_bytes args[] = {
            kv_text("XPENDING"), pager->key,
            ctl_bytes(group),    ctl_bytes(stream_id_text(item.id, text)),
            kv_text("+"),        ctl_digits(pager->page_count, digits),
            ctl_bytes(consumer)};
        const struct kv_reply *page = request(pager, args, 7, true);
        if (page == NULL) continue;
        for (size_t i = 0; i < page->count; i++) {
            item.id = id_of(item_of(&page->items[i], 0));
            item.count = (uint64_t)item_of(&page->items[i], 3)->integer;
            ctl_digest_add_item(pager->digest, &item);
        }
        if (page->count == 0 || page->count >= left || !stream_id_next(&item.id)) return;
        left -= page->count;
        resize_page(pager, page->count * consumer.size);
    }
}

static void read_consumers(struct pager *pager, struct slice group)
{
    struct buf *consumers = &pager->scratch;
    const struct kv_bytes args[] = {kv_text("XINFO"), kv_text("CONSUMERS"), pager->key,
                                    ctl_bytes(group)};
    const struct kv_reply *reply = request(pager, args, 4, false);
    consumers->size = 0;
    for (size_t i = 0; i < reply->count; i++) {
        buf_sized(consumers, text_of(ctl_field(&reply->items[i], "name")));
        buf_u64(consumers, ctl_field_number(&reply->items[i], "pending"));
    }
    for (struct reader in = reader_of(buf_slice(consumers)); in.at != in.end;) {
        const struct rdb_stream_item item = {.kind = RDB_STREAM_CONSUMER,
                                             .bytes = reader_sized(&in)};
        ctl_digest_add_item(pager->digest, &item);
        read_pending(pager, group, item.bytes, reader_u64(&in));
    }
}

static void read_groups(struct pager *pager)
{
    struct buf groups = {0};
    const struct kv_bytes args[] = {kv_text("XINFO"), kv_text("GROUPS"), pager->key};
    const struct kv_reply *reply = request(pager, args, 3, false);
    for (size_t i = 0; i < reply->count; i++) {
        const struct kv_reply *group = &reply->items[i];
        const struct kv_reply *read = ctl_field(group, "entries-read");
        buf_sized(&groups, text_of(ctl_field(group, "name")));
        stream_id_put(buf_extend(&groups, STREAM_ID_SIZE),
                      id_of(ctl_field(group, "last-delivered-id")));
        buf_u64(&groups,
                (uint64_t)(read->type == KV_INTEGER ? read->integer : STREAM_READ_UNKNOWN));
        buf_u64(&groups, ctl_field_number(group, "consumers"));
    }
    for (struct reader in = reader_of(buf_slice(&groups)); in.at != in.end;) {
        struct rdb_stream_item item = {.kind = RDB_STREAM_GROUP, .bytes = reader_sized(&in)};
        item.id = stream_id_at(reader_bytes(&in, STREAM_ID_SIZE).data);
        item.count = reader_u64(&in);
        ctl_digest_add_item(pager->digest, &item);
        if (reader_u64(&in) > 0) read_consumers(pager, item.bytes);
    }
    buf_close(&groups);
}

static void read_stream(struct pager *pager)
{
    const struct kv_bytes args[] = {kv_text("XINFO"), kv_text("STREAM"), pager->key};
    const struct kv_reply *info = request(pager, args, 3, false);
    const struct rdb_stream_item head = {.kind = RDB_STREAM_HEAD,
                                         .id = id_of(ctl_field(info, "last-generated-id")),
                                         .count = ctl_field_number(info, "entries-added"),
                                         .deleted = id_of(ctl_field(info, "max-deleted-entry-id"))};
    ctl_digest_add_item(pager->digest, &head);
    read_groups(pager);
    read_entries(pager);
}

/* ---- any key --------------------------------------------------------------------------------- */

void ctl_digest_read(struct ctl_digest *digest, struct ctl_import *import, struct slice key)
{
    struct pager pager = {
        .import = import, .digest = digest, .key = ctl_bytes(key), .page_count = PAGE_COUNT_FIRST};
    struct kv_bytes args[] = {kv_text("PEXPIRETIME"), pager.key};
    const int64_t expiry_ms = request(&pager, args, 2, false)->integer;
    *digest = (struct ctl_digest){.horizon_ms = digest->horizon_ms,
                                  .expiry_ms = expiry_ms > 0 ? (uint64_t)expiry_ms : 0};
    args[0] = kv_text("TYPE");
    const enum key_type type = type_find(text_of(request(&pager, args, 2, false)));
    if (type == KEY_STRING) {
        read_string(&pager);
    } else if (type == KEY_LIST) {
        read_list(&pager);
    } else if (type == KEY_STREAM) {
        read_stream(&pager);
    } else if (type != KEY_TYPES) {
        read_scan(&pager, type, type_table[type].scan_command);
    }
    buf_close(&pager.scratch);
}
