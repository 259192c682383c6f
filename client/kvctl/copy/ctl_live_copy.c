/* Copies keys from a running server to the cluster, a few hundred per round trip. */
#include "client/kvctl/copy/ctl_live.h"

#include <inttypes.h>
#include <search.h>
#include <stdio.h>

#include "client/kvctl/copy/ctl_import_digest.h"
#include "node/types/type.h"
#include "storage/base/mem.h"

#define NAME_OVERHEAD_SIZE 80u
/* Total size of the values requested together, which the server must buffer. */
#define REQUESTED_SIZE_MAX (16u * MIB)
#define SIZE_ASSUMED (256u * KIB) /* assumed if the server does not report a size */
#define DUMP_SIZE_MAX (4u * MIB)  /* The copy of a larger key is read in pages. */
/* Upper bound for reading a group of keys from both sides, plus one second per MiB. */
#define HORIZON_MS 10000u
/* Without PEXPIRETIME an expiry is known only up to the latency of the server. */
#define PTTL_TOLERANCE_MS 1000u
#define NAMED_COUNT_MAX 20u /* differing keys that are reported by name */

/* ---- sets of keys ---------------------------------------------------------------------------- */

struct name {
    uint64_t database;
    struct slice key; /* In a set, the key's bytes follow this struct. */
};

static int compare(const void *left, const void *right)
{
    const struct name *a = left;
    const struct name *b = right;
    if (a->database != b->database) return a->database < b->database ? -1 : 1;
    return slice_compare(a->key, b->key);
}

bool ctl_keyset_add(struct ctl_keyset *names, uint64_t database, struct slice key)
{
    if (tfind(&(struct name){database, key}, &names->root, compare) != NULL) return false;
    struct name *name = mem_alloc(sizeof *name + key.size);
    *name = (struct name){database, slice_of(name + 1, key.size)};
    if (key.size > 0) memcpy(name + 1, key.data, key.size);
    CHECK(tsearch(name, &names->root, compare) != NULL);
    names->count++;
    names->size += NAME_OVERHEAD_SIZE + key.size;
    return true;
}

static bool remove_name(struct ctl_keyset *names, uint64_t database, struct slice key)
{
    struct name **found = tfind(&(struct name){database, key}, &names->root, compare);
    if (found == NULL) return false;
    struct name *name = *found;
    (void)tdelete(name, &names->root, compare);
    mem_free(name);
    names->count--;
    names->size -= NAME_OVERHEAD_SIZE + key.size;
    return true;
}

static void add_node(const void *node, VISIT visit, void *names)
{
    const struct name *name = *(struct name *const *)node;
    if (visit == postorder || visit == leaf) (void)ctl_keyset_add(names, name->database, name->key);
}

void ctl_keyset_add_all(struct ctl_keyset *names, const struct ctl_keyset *others)
{
    twalk_r(others->root, add_node, names);
}

void ctl_keyset_close(struct ctl_keyset *names)
{
    tdestroy(names->root, mem_free);
    *names = (struct ctl_keyset){0};
}

/* ---- the server ------------------------------------------------------------------------------ */

bool ctl_live_is_healthy(struct ctl_live *live)
{
    return ctl_import_is_running(live->import) && live->gap == NULL &&
           live->data.state == CTL_REDIS_OPEN && live->events.state <= CTL_REDIS_OPEN;
}

void ctl_live_select(struct ctl_live *live, uint64_t database)
{
    char words[32];
    if (live->selected == database) return;
    (void)snprintf(words, sizeof words, "SELECT %" PRIu64, database);
    (void)ctl_redis_call(&live->data, words, CTL_NO_WORD);
    live->selected = database;
}

/* ---- a batch of keys of one database --------------------------------------------------------- */

struct batch {
    struct ctl_live *live;
    enum ctl_live_mode mode;
    uint64_t database;
    uint32_t count;
    uint64_t size; /* of the keys */
    struct row {
        struct slice key;
        enum action { ACTION_NONE, ACTION_COPY, ACTION_DELETE, ACTION_UNTRACK } action;
        bool is_absent;                /* at the source */
        uint64_t size;                 /* approximate size of the value */
        int64_t expiry_ms;             /* at the source, as PEXPIRETIME gives it */
        struct ctl_digest copy_digest; /* digest of the cluster's copy */
    } rows[CTL_IMPORT_BATCH_COUNT];
};

/* A key is reported once, and counted for as long as there is a reason @why it cannot be imported. */
static void update_skipped(struct batch *batch, struct slice key, const char *why)
{
    struct ctl_live *live = batch->live;
    if (why == NULL) {
        live->import->bookmark.skipped_count -= remove_name(&live->skipped, batch->database, key);
    } else if (ctl_keyset_add(&live->skipped, batch->database, key)) {
        ctl_import_skip(live->import, batch->database, key, why);
    }
}

static enum action choose_action(struct batch *batch, struct row *row, struct slice type)
{
    const struct slice key = row->key;
    char why[CTL_IMPORT_TEXT_SIZE + 16];
    char text[CTL_IMPORT_TEXT_SIZE];
    struct ctl_import *import = batch->live->import;
    const char *key_error = ctl_import_key_error(ctl_import_target(import, batch->database), key);
    if (slice_equal_fold(type, "none")) {
        update_skipped(batch, key, NULL);
        row->is_absent = key_error == NULL;
    } else if (key_error == NULL && type_find(type) != KEY_TYPES) {
        if (slice_equal_fold(type, "stream"))
            (void)ctl_keyset_add(&batch->live->streams, batch->database, key);
        return batch->mode == CTL_LIVE_PRUNE ? ACTION_NONE : ACTION_COPY;
    } else {
        (void)snprintf(why, sizeof why, "its type is %s", ctl_import_key_text(type, text));
        update_skipped(batch, key, key_error != NULL ? key_error : why);
    }
    return key_error == NULL ? ACTION_DELETE : ACTION_NONE;
}

static void read_action(struct batch *batch, struct row *row)
{
    struct ctl_live *live = batch->live;
    const struct resp_node *type = ctl_redis_read(&live->data);
    if (!ctl_live_is_redirect(type)) {
        type = ctl_redis_check(&live->data, type, "TYPE");
        if (live->data.state == CTL_REDIS_OPEN) row->action = choose_action(batch, row, type->text);
    } else if (live->tolerates_moved && batch->mode == CTL_LIVE_PRUNE) {
        row->action = ACTION_UNTRACK;
        live->moved_count++;
    } else {
        ctl_redis_fail(&live->data, CTL_REDIS_REFUSED, CTL_LIVE_SLOTS_MOVE);
    }
}

static void query_actions(struct batch *batch)
{
    struct ctl_redis *data = &batch->live->data;
    const bool needs_sizes = batch->mode != CTL_LIVE_PRUNE;
    ctl_live_select(batch->live, batch->database);
    for (uint32_t i = 0; i < batch->count; i++) {
        ctl_redis_put(data, "TYPE", batch->rows[i].key);
        if (needs_sizes) ctl_redis_put(data, "MEMORY USAGE", batch->rows[i].key);
    }
    for (struct row *row = batch->rows; row < batch->rows + batch->count; row++) {
        read_action(batch, row);
        const struct resp_node *size = needs_sizes ? ctl_redis_read(data) : NULL;
        row->size = size != NULL && size->kind == RESP_INT ? (uint64_t)size->integer : SIZE_ASSUMED;
    }
}

/* Queues the command @name on the ledger, for all keys with this @action. */
static void change_ledger(struct batch *batch, const char *name, enum action action)
{
    struct kv_bytes args[2 + CTL_IMPORT_BATCH_COUNT] = {kv_text(name),
                                                        kv_text(batch->live->import->ledger)};
    size_t count = 2;
    for (uint32_t i = 0; i < batch->count; i++) {
        if (batch->rows[i].action == action) args[count++] = ctl_bytes(batch->rows[i].key);
    }
    if (count > 2) ctl_import_queue(batch->live->import, args, count);
}

/* ---- comparing ------------------------------------------------------------------------------- */

/* Computes a digest from the PEXPIRETIME and DUMP replies at @at. Returns false if they are unusable. */
static bool digest_from_dump(struct ctl_import *import, size_t at, struct ctl_digest *digest)
{
    const struct kv_reply *reply = NULL;
    struct rdb_value value;
    if (kv_pipeline_result(import->place->pipeline, at, &reply) != KV_OK) return false;
    if (reply->integer > 0) digest->expiry_ms = (uint64_t)reply->integer;
    if (kv_pipeline_result(import->place->pipeline, at + 1, &reply) != KV_OK) return false;
    if (reply->type == KV_NIL) return true;
    return rdb_payload_open(slice_of(reply->data, reply->size), &import->room, &value) &&
           ctl_digest_add_value(digest, import, &value);
}

/* Computes the digests of the cluster's copies of @rows, which total about @size bytes. */
static void read_copy_digests(struct ctl_import *import, struct row *rows, uint32_t count,
                              uint64_t size)
{
    struct kv_pipeline *pipeline = import->place->pipeline;
    size_t request_count = 0;
    if (!ctl_import_flush(import)) return;
    const uint64_t horizon_ms = (uint64_t)ctl_wall_ms() + HORIZON_MS + size / MIB * 1000;
    for (uint32_t i = 0; i < 2 * count; i++) {
        const struct kv_bytes args[] = {kv_text(i % 2 == 0 ? "PEXPIRETIME" : "DUMP"),
                                        ctl_bytes(rows[i / 2].key)};
        if (rows[i / 2].size > DUMP_SIZE_MAX) continue;
        if (!ctl_import_check(import, kv_pipeline_add(pipeline, KV_READ, args, 2))) return;
        request_count++;
    }
    if (request_count > 0) (void)kv_pipeline_execute(pipeline); /* Each result is checked below. */
    for (size_t i = 0, at = 0; i < count; i++) {
        const bool is_dumped = rows[i].size <= DUMP_SIZE_MAX;
        rows[i].copy_digest = (struct ctl_digest){.horizon_ms = horizon_ms};
        if (!is_dumped || !digest_from_dump(import, at, &rows[i].copy_digest))
            ctl_digest_read(&rows[i].copy_digest, import, rows[i].key);
        at += is_dumped ? 2 : 0;
    }
}

/* @entry is NULL if the source does not have the key. */
static enum ctl_match match_of(struct batch *batch, const struct row *row,
                               const struct rdb_entry *entry)
{
    struct ctl_live *live = batch->live;
    struct ctl_digest source = {.horizon_ms = row->copy_digest.horizon_ms,
                                .expiry_ms = entry != NULL ? entry->expiry_ms : 0};
    if (entry != NULL && !ctl_digest_add_value(&source, live->import, &entry->value))
        return CTL_MATCH_DIFFERENT;
    return ctl_digest_compare(&source, &row->copy_digest,
                              live->has_expiry_time ? 0 : PTTL_TOLERANCE_MS);
}

static void report_difference(struct batch *batch, const struct row *row)
{
    char text[CTL_IMPORT_TEXT_SIZE];
    struct ctl_live *live = batch->live;
    if (!live->is_verifying || !ctl_live_is_healthy(live)) return;
    if (++live->difference_count > NAMED_COUNT_MAX || !live->reports_differences) return;
    ctl_progress_end(&live->import->progress);
    (void)ctl_complain(live->import->ctl, CTL_REFUSED, "differs",
                       "differs from the source: \"%s\" of database %" PRIu64,
                       ctl_import_key_text(row->key, text), batch->database);
}

/* ---- copying --------------------------------------------------------------------------------- */

static void delete_absent(struct batch *batch, const struct row *row)
{
    struct ctl_live *live = batch->live;
    const struct kv_bytes args[] = {kv_text("SREM"), kv_text(live->import->ledger),
                                    ctl_bytes(row->key)};
    if (live->is_verifying && match_of(batch, row, NULL) == CTL_MATCH_DIFFERENT) {
        report_difference(batch, row);
        live->import->deleted_count++;
    }
    ctl_import_delete(live->import, ctl_bytes(row->key));
    if (ctl_import_flush(live->import)) ctl_import_queue(live->import, args, 3);
    update_skipped(batch, row->key, NULL);
}

/* Returns why the key cannot be imported, or NULL. */
static const char *copy_value(struct batch *batch, const struct row *row, struct slice dump)
{
    struct ctl_import *import = batch->live->import;
    struct rdb_entry entry = {.key = row->key,
                              .expiry_ms = row->expiry_ms < 0 ? 0 : (uint64_t)row->expiry_ms};
    if (!rdb_payload_open(dump, &import->room, &entry.value))
        return "the checksum of its DUMP is wrong";
    if (batch->mode == CTL_LIVE_COPY) return ctl_import_put(import, &entry);
    const enum ctl_match match = match_of(batch, row, &entry);
    if (match == CTL_MATCH_EQUAL) {
        ++*(batch->live->is_verifying ? &import->verified_count : &import->same_count);
        return NULL;
    }
    const char *why = ctl_import_put(import, &entry);
    if (why == NULL && match == CTL_MATCH_DIFFERENT) report_difference(batch, row);
    return why;
}

/* A key that changes between its two replies is notified again, or differs in the verification. */
static void read_value(struct batch *batch, const struct row *row)
{
    struct ctl_redis *data = &batch->live->data;
    const struct resp_node *dump = ctl_redis_expect(data, "DUMP");
    if (data->state != CTL_REDIS_OPEN || !ctl_import_is_running(batch->live->import)) return;
    if (row->expiry_ms == -2 || dump->kind == RESP_NULL) {
        delete_absent(batch, row);
        return;
    }
    const char *why = copy_value(batch, row, dump->text);
    /* An older copy must not be mistaken for the current value. */
    if (why != NULL) ctl_import_delete(batch->live->import, ctl_bytes(row->key));
    update_skipped(batch, row->key, why);
}

/* The expiries are requested first, so that no DUMP delays a PTTL. */
static void copy_group(struct batch *batch, struct row *rows, uint32_t count, uint64_t size)
{
    struct ctl_live *live = batch->live;
    const char *command = live->has_expiry_time ? "PEXPIRETIME" : "PTTL";
    if (count == 0 || !ctl_live_is_healthy(live)) return;
    if (batch->mode == CTL_LIVE_COMPARE || live->is_verifying)
        read_copy_digests(live->import, rows, count, size);
    for (uint32_t i = 0; i < count; i++) ctl_redis_put(&live->data, command, rows[i].key);
    for (uint32_t i = 0; i < count; i++) ctl_redis_put(&live->data, "DUMP", rows[i].key);
    const int64_t base_ms = live->has_expiry_time ? 0 : ctl_wall_ms();
    for (uint32_t i = 0; i < count; i++) {
        const int64_t expiry = ctl_redis_expect(&live->data, command)->integer;
        rows[i].expiry_ms = expiry < 0 ? expiry : (int64_t)((uint64_t)base_ms + (uint64_t)expiry);
    }
    for (uint32_t i = 0; i < count; i++) read_value(batch, &rows[i]);
}

/* Copies the values in groups of limited size. Each group is compacted to the front of the rows. */
static void copy_values(struct batch *batch)
{
    uint32_t count = 0;
    uint64_t size = 0;
    for (uint32_t i = 0; i < batch->count; i++) {
        if (batch->rows[i].action != ACTION_COPY) continue;
        size += batch->rows[i].size;
        batch->rows[count++] = batch->rows[i];
        if (size < REQUESTED_SIZE_MAX) continue;
        copy_group(batch, batch->rows, count, size);
        count = 0;
        size = 0;
    }
    copy_group(batch, batch->rows, count, size);
}

/* The verification compares an absent key, too: if it has expired on both sides, that is no difference. */
static void count_absent(struct batch *batch)
{
    for (struct row *row = batch->rows; row < batch->rows + batch->count; row++) {
        if (!row->is_absent) continue;
        if (batch->live->is_verifying) {
            row->action = ACTION_COPY;
        } else {
            batch->live->import->deleted_count++;
        }
    }
}

/* A key is in the ledger before it is written, and until it is deleted. The ledger may be in another shard, so a
 * pipeline alone does not ensure that order. */
static void run_batch(struct batch *batch)
{
    struct ctl_live *live = batch->live;
    struct ctl_import *import = live->import;
    const uint64_t target = ctl_import_target(import, batch->database);
    if (batch->count == 0) return;
    if (ctl_live_is_healthy(live)) query_actions(batch);
    if (ctl_live_is_healthy(live) && target < SPACE_DATABASES && ctl_import_enter(import, target)) {
        count_absent(batch);
        for (const struct row *row = batch->rows; row < batch->rows + batch->count; row++) {
            if (row->action == ACTION_DELETE) ctl_import_delete(import, ctl_bytes(row->key));
        }
        change_ledger(batch, "SREM", ACTION_UNTRACK);
        change_ledger(batch, "SADD", ACTION_COPY);
        (void)ctl_import_flush(import); /* A failure is sticky. */
        change_ledger(batch, "SREM", ACTION_DELETE);
        copy_values(batch);
    }
    if (ctl_import_is_save_due(import)) ctl_import_save(import);
    ctl_live_read_events(live);
    batch->count = 0;
    batch->size = 0;
}

static void visit_node(const void *node, VISIT visit, void *context)
{
    const struct name *name = *(struct name *const *)node;
    struct batch *batch = context;
    if (visit != postorder && visit != leaf) return;
    if (name->database != batch->database || batch->count == CTL_IMPORT_BATCH_COUNT ||
        batch->size > CTL_IMPORT_PIECE_SIZE) {
        run_batch(batch);
    }
    batch->database = name->database;
    batch->size += name->key.size;
    batch->rows[batch->count++] = (struct row){.key = name->key};
}

void ctl_live_process(struct ctl_live *live, struct ctl_keyset *names, enum ctl_live_mode mode)
{
    struct batch batch = {.live = live, .mode = mode};
    struct ctl_keyset pending = *names;
    *names = (struct ctl_keyset){0};
    twalk_r(pending.root, visit_node, &batch);
    run_batch(&batch);
    ctl_keyset_close(&pending);
}
