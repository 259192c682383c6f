/* Reads a key from the target in pages and computes its digest. */
#include "client/kvctl/copy/verifier.h"

#include "client/kvctl/backup/dataset.h"
#include "node/types/score.h"
#include "node/types/type.h"

#define PAGE_SIZE (512u * KIB)     /* Half of the smallest output-limit. */
#define LONG_HOLE_SIZE (32u * KIB) /* Reading this much takes about as long as a round trip. */
#define PAGE_COUNT_FIRST 16u
#define PAGE_COUNT_MAX 1000u
/* NOLINTBEGIN(bugprone-macro-parentheses): a declaration takes none. */
#define REPLY_EACH(item, array)                                                                    \
    for (const struct resp_node *item = (array) + 1; item < (array) + (array)->span;               \
         item += item->span)
/* NOLINTEND(bugprone-macro-parentheses) */

struct pager {
    struct target *target;
    struct ctl_digest *digest;
    uint64_t database;
    struct slice key;
    uint64_t page_count; /* elements to request next */
    struct buf scratch;
};

static struct stream_id id_of(const struct resp_node *reply)
{
    struct stream_id id = {0};
    return stream_id_parse(reply->text, 0, &id) ? id : (struct stream_id){0};
}

/* Returns the reply, which is valid until the next call, or a null after a failure. With @may_shrink, returns NULL
 * after halving the page size if the target rejects the command, as it does when the reply is too large. */
static const struct resp_node *request(struct pager *pager, bool may_shrink,
                                       const struct slice *args, uint32_t count)
{
    static const struct resp_node null = {.kind = RESP_NULL, .span = 1};
    static const char *const races[] = {"WRONGTYPE", "NOGROUP", "ERR no such key"};
    char text[CTL_IMPORT_TEXT_SIZE];
    if (!target_is_ok(pager->target)) return &null;
    const struct resp_node *reply = target_try(pager->target, pager->database, args, count);
    if (reply->kind != RESP_ERROR) return reply;
    /* The key has expired or changed meanwhile, so its digest is incomplete. */
    for (size_t i = 0; i < sizeof races / sizeof races[0]; i++) {
        if (dataset_has_prefix(reply->text, slice_text(races[i]))) return &null;
    }
    if (pager->target->may_be_unreadable && target_is_denied(reply)) {
        pager->target->is_unreadable = true;
        return &null;
    }
    if (may_shrink && pager->page_count > 1) {
        pager->page_count /= 2;
        return NULL;
    }
    ctl_import_fail(pager->target->import, CTL_REFUSED, "failed",
                    "cannot read the key \"%s\" from the target to verify it: %.*s",
                    ctl_import_key_text(pager->key, text), (int)reply->text.size,
                    (const char *)reply->text.data);
    return &null;
}

/* Adjusts the page size after @page. */
static void resize_page(struct pager *pager, const struct resp_node *page)
{
    uint64_t size = 0;
    for (uint32_t i = 0; i < page->span; i++) size += page[i].text.size;
    if (size > PAGE_SIZE) {
        pager->page_count = 1 + (pager->page_count - 1) * PAGE_SIZE / size;
    } else if (size < PAGE_SIZE / 2) {
        pager->page_count *= 2;
        if (pager->page_count > PAGE_COUNT_MAX) pager->page_count = PAGE_COUNT_MAX;
    }
}

/* ---- strings, documents and lists ------------------------------------------------------------ */

static const struct resp_node *request_range(struct pager *pager, const char *command,
                                             uint64_t first, uint64_t count)
{
    return request(pager, true,
                   TARGET_COMMAND(command, pager->key, TARGET_NUMBER(first),
                                  TARGET_NUMBER(first + count - 1)));
}

/* Advances *@offset to the next block that is not all zeros, and sizes the page there. False if there is none. */
static bool skip_hole(struct pager *pager, uint64_t *offset)
{
    const struct resp_node *bit = request(
        pager, false,
        TARGET_COMMAND("BITPOS", pager->key, slice_text("1"), TARGET_NUMBER(*offset)));
    if (bit->kind != RESP_INT || bit->integer < (int64_t)*offset * 8) return false;
    const uint64_t hole_size = (uint64_t)bit->integer / 8 - *offset;
    *offset += hole_size - hole_size % RDB_SPARSE_BLOCK_SIZE;
    if (hole_size >= LONG_HOLE_SIZE) {
        pager->page_count = 1;
    } else if (pager->page_count < PAGE_SIZE / RDB_SPARSE_BLOCK_SIZE) {
        pager->page_count *= 8;
    }
    return true;
}

/* Unless a string is chunked, each GETRANGE may cost the node as much as the whole value. Its pages are therefore as
 * large as output-limit allows. */
static void read_string(struct pager *pager)
{
    const uint64_t size =
        (uint64_t)request(pager, false, TARGET_COMMAND("STRLEN", pager->key))->integer;
    const bool is_chunked = size > VALUE_SIZE_MAX;
    struct rdb_extent rest = {0};
    pager->page_count = is_chunked ? 1 : VALUE_SIZE_MAX / RDB_SPARSE_BLOCK_SIZE;
    while (rest.offset < size && (!is_chunked || skip_hole(pager, &rest.offset))) {
        const struct resp_node *page = NULL;
        while (page == NULL)
            page = request_range(pager, "GETRANGE", rest.offset,
                                 pager->page_count * RDB_SPARSE_BLOCK_SIZE);
        if (page->text.size == 0) break;
        rest.bytes = page->text;
        for (struct rdb_extent extent; rdb_sparse_split(&rest, &extent);)
            ctl_digest_add_extent(pager->digest, extent);
    }
    /* Another client may have extended the string meanwhile. */
    ctl_digest_end_string(pager->digest, rest.offset > size ? rest.offset : size);
}

/* Returns the data of the piece at *@cursor, and advances that. It is 0 at the end. */
static struct slice request_piece(struct pager *pager, int64_t *cursor)
{
    const struct resp_node *reply = request(
        pager, false, TARGET_COMMAND("BF.SCANDUMP", pager->key, TARGET_NUMBER(*cursor)));
    const bool is_valid = reply->span == 3 && reply[1].integer > *cursor;
    *cursor = is_valid ? reply[1].integer : 0;
    return is_valid ? reply[2].text : slice_text("");
}

/* If another client changes the filter meanwhile, the digest differs. */
static void read_filter(struct pager *pager)
{
    struct bloom bloom = {.layers = &pager->scratch};
    int64_t cursor = 0;
    if (bloom_decode_header(&bloom, request_piece(pager, &cursor)) != BLOOM_OK) {
        ctl_digest_add(pager->digest, KEY_BLOOM, &(struct element){0}, 0);
        return;
    }
    ctl_digest_begin_filter(pager->digest, &bloom);
    for (const struct bloom_layer *layer = NULL;
         (layer = bloom_layer_at(&bloom, (uint64_t)cursor - 1)) != NULL;) {
        struct rdb_extent rest = {.offset = (uint64_t)cursor - 1 - layer->offset};
        rest.bytes = request_piece(pager, &cursor);
        for (struct rdb_extent extent; rdb_sparse_split(&rest, &extent);)
            ctl_digest_add_bits(pager->digest, layer, extent);
    }
}

static void read_document(struct pager *pager)
{
    const struct slice text = request(pager, false, TARGET_COMMAND("JSON.GET", pager->key))->text;
    /* Invalid text makes the digest differ. */
    const struct slice value = ctl_import_canonicalize(text, &pager->scratch)
                                   ? buf_slice(&pager->scratch)
                                   : text;
    ctl_digest_add(pager->digest, KEY_JSON, &(struct element){.value = value}, 0);
}

static void read_list(struct pager *pager)
{
    for (uint64_t rank = 0;;) {
        const struct resp_node *page = request_range(pager, "LRANGE", rank, pager->page_count);
        if (page == NULL) continue;
        if (page->span == 1) return;
        REPLY_EACH(item, page) {
            ctl_digest_add(pager->digest, KEY_LIST, &(struct element){.value = item->text}, rank++);
        }
        resize_page(pager, page);
    }
}

/* ---- sets, sorted sets and hashes ------------------------------------------------------------ */

static void add_fields(struct pager *pager, const struct resp_node *items)
{
    struct slice args[4 + PAGE_COUNT_MAX] = {slice_text("HPEXPIRETIME"), pager->key,
                                             slice_text("FIELDS")};
    struct slice values[PAGE_COUNT_MAX];
    pager->scratch.size = 0;
    REPLY_EACH(item, items) buf_sized(&pager->scratch, item->text);
    for (struct reader in = reader_of(buf_slice(&pager->scratch)); in.at != in.end;) {
        uint32_t count = 0;
        for (; count < PAGE_COUNT_MAX && in.at != in.end; count++) {
            args[4 + count] = reader_sized(&in);
            values[count] = reader_sized(&in);
        }
        args[3] = TARGET_NUMBER(count);
        const struct resp_node *expiries = request(pager, false, args, 4 + count);
        for (uint32_t i = 0; i < count && i + 1 < expiries->span; i++) {
            const int64_t expiry_ms = expiries[i + 1].integer;
            const struct element field = {.name = args[4 + i],
                                          .value = values[i],
                                          .expiry_ms = expiry_ms > 0 ? (uint64_t)expiry_ms : 0};
            /* -2 means that the field has expired since the scan. */
            if (expiry_ms != -2) ctl_digest_add(pager->digest, KEY_HASH, &field, 0);
        }
    }
}

static void add_members(struct pager *pager, enum key_type type, const struct resp_node *items)
{
    const uint32_t step = type_table[type].has_score ? 2 : 1;
    for (uint32_t i = 1; i + step <= items->span; i += step) {
        struct element member = {.name = items[i].text};
        /* A score that does not parse makes the digest differ. */
        if (step == 2) (void)score_parse(items[i + 1].text, &member.score);
        ctl_digest_add(pager->digest, type, &member, 0);
    }
}

/* A scan of a cluster returns each element exactly once. */
static void read_scan(struct pager *pager, enum key_type type)
{
    char cursor[CTL_IMPORT_TEXT_SIZE] = "0";
    for (;;) {
        const struct resp_node *page = request(
            pager, true,
            TARGET_COMMAND(type_table[type].scan_command, pager->key, slice_text(cursor),
                           slice_text("COUNT"), TARGET_NUMBER(pager->page_count)));
        if (page == NULL) continue;
        if (page->span < 3) return;
        (void)ctl_import_key_text(page[1].text, cursor);
        resize_page(pager, page);
        if (type == KEY_HASH) {
            add_fields(pager, page + 2);
        } else {
            add_members(pager, type, page + 2);
        }
        if (strcmp(cursor, "0") == 0) return;
    }
}

/* ---- streams --------------------------------------------------------------------------------- */

static void read_entries(struct pager *pager)
{
    struct buf *value = &pager->scratch;
    for (struct rdb_stream_item item = {.kind = RDB_STREAM_ENTRY};;) {
        const struct resp_node *page = request(
            pager, true,
            TARGET_COMMAND("XRANGE", pager->key, TARGET_ID(item.id), slice_text("+"),
                           slice_text("COUNT"), TARGET_NUMBER(pager->page_count)));
        if (page == NULL) continue;
        REPLY_EACH(entry, page) {
            const struct resp_node *strings = ctl_redis_item(entry, 1);
            value->size = 0;
            stream_put_count(value, strings->count);
            REPLY_EACH(string, strings) stream_put_string(value, string->text);
            item.id = id_of(ctl_redis_item(entry, 0));
            item.bytes = buf_slice(value);
            ctl_digest_add_item(pager->digest, &item);
        }
        if (page->span == 1 || !stream_id_next(&item.id)) return;
        resize_page(pager, page);
    }
}

/* Without a @consumer, it reads the released entries, which count as idle forever. */
static void read_pending(struct pager *pager, struct slice group, const struct slice *consumer,
                         uint64_t left)
{
    struct rdb_stream_item item = {.kind = consumer != NULL ? RDB_STREAM_PENDING
                                                            : RDB_STREAM_RELEASED};
    while (left > 0) {
        const struct slice args[] = {slice_text("XPENDING"),
                                     pager->key,
                                     group,
                                     slice_text("IDLE"),
                                     TARGET_NUMBER(consumer != NULL ? 0 : INT64_MAX),
                                     TARGET_ID(item.id),
                                     slice_text("+"),
                                     TARGET_NUMBER(pager->page_count),
                                     consumer != NULL ? *consumer : slice_text("")};
        const uint32_t count = sizeof args / sizeof args[0];
        const struct resp_node *page = request(pager, true, args, count - (consumer == NULL));
        if (page == NULL) continue;
        REPLY_EACH(entry, page) {
            item.id = id_of(ctl_redis_item(entry, 0));
            item.count = (uint64_t)ctl_redis_item(entry, 3)->integer;
            ctl_digest_add_item(pager->digest, &item);
        }
        if (page->span == 1 || page->count >= left || !stream_id_next(&item.id)) return;
        left -= page->count;
        resize_page(pager, page);
    }
}

/* Returns the number of their pending entries. */
static uint64_t read_consumers(struct pager *pager, struct slice group)
{
    uint64_t owned_count = 0;
    struct buf *consumers = &pager->scratch;
    const struct resp_node *reply = request(
        pager, false, TARGET_COMMAND("XINFO", slice_text("CONSUMERS"), pager->key, group));
    consumers->size = 0;
    REPLY_EACH(consumer, reply) {
        buf_sized(consumers, ctl_redis_field(consumer, "name")->text);
        buf_u64(consumers, (uint64_t)ctl_redis_field(consumer, "pending")->integer);
    }
    for (struct reader in = reader_of(buf_slice(consumers)); in.at != in.end;) {
        const struct rdb_stream_item item = {.kind = RDB_STREAM_CONSUMER,
                                             .bytes = reader_sized(&in)};
        ctl_digest_add_item(pager->digest, &item);
        const uint64_t count = reader_u64(&in);
        read_pending(pager, group, &item.bytes, count);
        owned_count += count;
    }
    return owned_count;
}

static void read_groups(struct pager *pager)
{
    struct buf groups = {0};
    const struct resp_node *reply = request(
        pager, false, TARGET_COMMAND("XINFO", slice_text("GROUPS"), pager->key));
    REPLY_EACH(group, reply) {
        const struct resp_node *read = ctl_redis_field(group, "entries-read");
        buf_sized(&groups, ctl_redis_field(group, "name")->text);
        stream_id_put(buf_extend(&groups, STREAM_ID_SIZE),
                      id_of(ctl_redis_field(group, "last-delivered-id")));
        buf_u64(&groups, (uint64_t)(read->kind == RESP_INT ? read->integer : STREAM_READ_UNKNOWN));
        buf_u64(&groups, (uint64_t)ctl_redis_field(group, "consumers")->integer);
        buf_u64(&groups, (uint64_t)ctl_redis_field(group, "pending")->integer);
    }
    for (struct reader in = reader_of(buf_slice(&groups)); in.at != in.end;) {
        struct rdb_stream_item item = {.kind = RDB_STREAM_GROUP, .bytes = reader_sized(&in)};
        item.id = stream_id_at(reader_bytes(&in, STREAM_ID_SIZE).data);
        item.count = reader_u64(&in);
        ctl_digest_add_item(pager->digest, &item);
        const uint64_t owned_count = reader_u64(&in) > 0 ? read_consumers(pager, item.bytes) : 0;
        const uint64_t count = reader_u64(&in);
        if (count > owned_count) read_pending(pager, item.bytes, NULL, count - owned_count);
    }
    buf_close(&groups);
}

static void read_stream(struct pager *pager)
{
    const struct resp_node *info = request(
        pager, false, TARGET_COMMAND("XINFO", slice_text("STREAM"), pager->key));
    const struct rdb_stream_item head = {
        .kind = RDB_STREAM_HEAD,
        .id = id_of(ctl_redis_field(info, "last-generated-id")),
        .count = (uint64_t)ctl_redis_field(info, "entries-added")->integer,
        .deleted = id_of(ctl_redis_field(info, "max-deleted-entry-id"))};
    const struct rdb_stream_item settings = {
        .kind = RDB_STREAM_SETTINGS,
        .settings.duration_s = (uint64_t)ctl_redis_field(info, "idmp-duration")->integer,
        .settings.record_max = (uint64_t)ctl_redis_field(info, "idmp-maxsize")->integer};
    ctl_digest_add_item(pager->digest, &head);
    if (settings.settings.duration_s != 0) ctl_digest_add_item(pager->digest, &settings);
    pager->digest->lacks_records = true;
    read_groups(pager);
    read_entries(pager);
}

/* ---- any key --------------------------------------------------------------------------------- */

void verifier_read_pages(struct target *target, struct verifier_key *key)
{
    struct pager pager = {.target = target,
                          .digest = &key->copy,
                          .database = key->database,
                          .key = key->key,
                          .page_count = PAGE_COUNT_FIRST};
    const int64_t expiry_ms =
        request(&pager, false, TARGET_COMMAND("PEXPIRETIME", key->key))->integer;
    const struct slice name = request(&pager, false, TARGET_COMMAND("TYPE", key->key))->text;
    const enum key_type type = type_find(name);
    if (slice_equal_fold(name, "none")) return;
    key->copy.expiry_ms = expiry_ms > 0 ? (uint64_t)expiry_ms : 0;
    if (type == KEY_STRING) {
        read_string(&pager);
    } else if (type == KEY_JSON) {
        read_document(&pager);
    } else if (type == KEY_BLOOM) {
        read_filter(&pager);
    } else if (type == KEY_LIST) {
        read_list(&pager);
    } else if (type == KEY_STREAM) {
        read_stream(&pager);
    } else if (type != KEY_TYPES) {
        read_scan(&pager, type);
    } else { /* No source has a value of this type. */
        ctl_digest_add(&key->copy, KEY_STRING, &(struct element){.name = name}, 0);
    }
    buf_close(&pager.scratch);
}
