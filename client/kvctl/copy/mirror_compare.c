/* Compares the target's keys with the dataset. */
#include "client/kvctl/copy/mirror.h"

#include <inttypes.h>

#include "client/kvctl/copy/ctl_import_digest.h"
#include "node/types/rdb_function.h"
#include "storage/base/hash.h"

#define NAMED_COUNT_MAX 20u /* differing keys that are reported by name */
#define HORIZON_MS 1000u    /* covers the error of target_now_ms() */
#define GROUP_COUNT 256u
#define GROUP_SIZE (4u * MIB)
#define ELEMENT_SIZE_ASSUMED 1024u

/* ---- the target's keys ----------------------------------------------------------------------- */

/* Zero-initialized but for the first field. */
struct scan {
    struct mirror *mirror;
    uint32_t next_database, database;  /* of the source */
    char cursor[CTL_IMPORT_TEXT_SIZE]; /* empty: at the end of a database */
    struct buf page;
    struct reader keys;
    struct slice key;
};

static void read_page(struct scan *scan, uint64_t database)
{
    struct mirror *mirror = scan->mirror;
    const struct resp_node *reply = target_call(
        &mirror->target, database,
        TARGET_ARGS(slice_text("SCAN"), slice_text(scan->cursor), slice_text("COUNT"),
                    slice_text("1000")));
    if (reply->span < 3) {
        ctl_import_fail(mirror->import, CTL_REFUSED, "target",
                        "the target's reply to SCAN is malformed");
        return;
    }
    if (strcmp(ctl_import_key_text(reply[1].text, scan->cursor), "0") == 0) scan->cursor[0] = 0;
    scan->page.size = 0;
    for (uint32_t i = 3; i < reply->span; i++) buf_sized(&scan->page, reply[i].text);
    scan->keys = reader_of(buf_slice(&scan->page));
    ctl_progress_say(&mirror->import->progress, "scanning the target's keys");
}

/* Returns the selected keys, and the temporary keys that an earlier run has left. Frees the scan at its end. */
static bool next_key(struct scan *scan)
{
    struct mirror *mirror = scan->mirror;
    const struct slice marker = slice_text(mirror->import->name);
    while (mirror_is_ok(mirror)) {
        const uint64_t database = ctl_import_target(mirror->import, scan->database);
        if (scan->keys.at != scan->keys.end) {
            scan->key = reader_sized(&scan->keys);
            if (ctl_import_includes(mirror->import, scan->database, scan->key) ||
                (scan->key.size > marker.size && dataset_has_prefix(scan->key, marker)))
                return true;
        } else if (scan->cursor[0] != 0 && mirror_selects(mirror, scan->database) &&
                   database < mirror->target.database_count) {
            read_page(scan, database);
        } else if (scan->next_database < SPACE_DATABASES) {
            scan->database = scan->next_database++;
            (void)snprintf(scan->cursor, sizeof scan->cursor, "0");
        } else {
            break;
        }
    }
    buf_close(&scan->page);
    return false;
}

static bool is_extra(const struct scan *scan)
{
    struct dataset *dataset = &mirror_owner(scan->mirror, scan->database, scan->key)->dataset;
    struct dataset_item item;
    return scan->key.size == 0 || scan->key.size > KEY_SIZE_MAX || reserved_key(scan->key) ||
           !dataset_find(dataset, space_of_keys(store_databases(dataset->store)[scan->database]),
                         scan->key, &item);
}

/* A digest of the libraries in a FUNCTION DUMP; 0 if there are none. */
static uint64_t digest_libraries(struct mirror *mirror, struct slice payload)
{
    struct rdb_functions functions;
    uint64_t sum = 0;
    /* The footer is skipped, because the target's RDB version may be unknown. */
    if (payload.size < RDB_FRAME_SIZE) return 0;
    functions = (struct rdb_functions){
        .in = reader_of(slice_of(payload.data, payload.size + 1 - RDB_FRAME_SIZE))};
    for (struct slice code; rdb_function_next(&functions, &mirror->import->room, &code);)
        sum += hash64(code.data, code.size);
    return sum + (functions.error != NULL);
}

static uint64_t digest_target_libraries(struct mirror *mirror)
{
    return digest_libraries(
        mirror,
        target_call(&mirror->target, 0, TARGET_ARGS(slice_text("FUNCTION"), slice_text("DUMP")))
            ->text);
}

void mirror_require_empty(struct mirror *mirror)
{
    static const char advice[] = "use an empty target, or give --prune to overwrite its data and "
                                 "delete what the source lacks";
    char text[CTL_IMPORT_TEXT_SIZE];
    for (struct scan scan = {.mirror = mirror}; next_key(&scan);) {
        ctl_import_fail(mirror->import, CTL_REFUSED, "not_empty",
                        "the target is not empty: database %" PRIu64 " has the key \"%s\"; %s",
                        ctl_import_target(mirror->import, scan.database),
                        ctl_import_key_text(scan.key, text), advice);
    }
    if (mirror_selects_all(mirror) && digest_target_libraries(mirror) != 0)
        ctl_import_fail(mirror->import, CTL_REFUSED, "not_empty",
                        "the target is not empty: it has function libraries; %s", advice);
}

void mirror_prune(struct mirror *mirror)
{
    for (struct scan scan = {.mirror = mirror}; next_key(&scan);) {
        if (!is_extra(&scan) ||
            !target_use(&mirror->target, ctl_import_target(mirror->import, scan.database)))
            continue;
        ctl_import_delete(mirror->import, ctl_bytes(scan.key));
        mirror->import->deleted_count++;
        target_commit_if_full(&mirror->target);
    }
    /* A temporary key must be deleted before its name is used again. */
    target_commit(&mirror->target, &(struct target_checkpoint){0});
}

/* ---- verification ---------------------------------------------------------------------------- */

struct verifier {
    struct mirror *mirror;
    uint64_t difference_count;
    /* Keys of one database that are requested together. */
    uint32_t database, count;
    uint64_t size;
    struct dataset_item items[GROUP_COUNT];
};

static void report(struct verifier *verifier, uint32_t database, struct slice key)
{
    char text[CTL_IMPORT_TEXT_SIZE];
    struct ctl_import *import = verifier->mirror->import;
    if (++verifier->difference_count > NAMED_COUNT_MAX) return;
    ctl_progress_end(&import->progress);
    (void)ctl_complain(import->ctl, CTL_REFUSED, "differs",
                       "differs from the source: \"%s\" of database %u",
                       ctl_import_key_text(key, text), database);
}

/* A standby resumes from its marker, so running the same command again would repair nothing. */
static const char *repair_advice(const struct mirror *mirror)
{
    return mirror->target.is_cluster ? "stop eviction and other writers on the standby, and run "
                                       "the command once with --prune"
                                     : "stop other writers to the target and run the command again";
}

/* Reads the reply to DUMP. NULL: @key exists, but exceeds FlashKV's limit for that command. */
static const struct resp_node *read_dump(struct mirror *mirror, struct slice key)
{
    char text[CTL_IMPORT_TEXT_SIZE];
    struct target *target = &mirror->target;
    const struct resp_node *reply = ctl_redis_read(&target->redis);
    if (target_is_unavailable(target, reply) || reply->kind != RESP_ERROR ||
        !dataset_has_prefix(reply->text, slice_text("TOOBIG ")))
        return ctl_redis_check(&target->redis, reply, "DUMP");
    ctl_note(mirror->import->ctl, &mirror->import->progress,
             "\"%s\" is too large for DUMP; only its existence and expiry are verified",
             ctl_import_key_text(key, text));
    return NULL;
}

/* Reads the replies for one key. */
static bool is_equal(struct mirror *mirror, uint32_t database, const struct dataset_item *item)
{
    struct ctl_import *import = mirror->import;
    struct rdb_entry entry;
    const int64_t expiry_ms = target_expect(&mirror->target, "PEXPIRETIME")->integer;
    const struct resp_node *dump = read_dump(mirror, item->key);
    const uint64_t now_ms = target_now_ms(&mirror->target);
    const uint64_t source_ms = mirror_owner(mirror, database, item->key)->dataset.now_ms;
    const uint64_t horizon_ms = HORIZON_MS + (now_ms > source_ms ? now_ms : source_ms);
    struct ctl_digest source = {.horizon_ms = horizon_ms, .expiry_ms = item->expiry_ms};
    struct ctl_digest copy = {.horizon_ms = horizon_ms,
                              .expiry_ms = expiry_ms > 0 ? (uint64_t)expiry_ms : 0};
    if (dump == NULL) return source.expiry_ms == copy.expiry_ms;
    if (dump->kind != RESP_NULL && (!rdb_payload_open(dump->text, &import->room, &entry.value) ||
                                    !ctl_digest_add_value(&copy, import, &entry.value)))
        return false;
    const enum encoder_result result = mirror_encode(mirror, database, item, &entry);
    if (result != ENCODER_EXPIRED &&
        (result != ENCODER_OK || !ctl_digest_add_value(&source, import, &entry.value)))
        return false;
    return ctl_digest_compare(&source, &copy, 0) != CTL_MATCH_DIFFERENT;
}

static void verify_group(struct verifier *verifier)
{
    struct mirror *mirror = verifier->mirror;
    struct target *target = &mirror->target;
    int64_t since_ms = 0;
    for (uint32_t at = 0; at < verifier->count && mirror_is_ok(mirror);) {
        target_put_select(&target->redis.out,
                          ctl_import_target(mirror->import, verifier->database));
        for (uint32_t i = at; i < verifier->count; i++) {
            ctl_redis_put(&target->redis, "PEXPIRETIME", verifier->items[i].key);
            ctl_redis_put(&target->redis, "DUMP", verifier->items[i].key);
        }
        (void)target_expect(target, "SELECT");
        for (; at < verifier->count; at++) {
            const bool is_same = is_equal(mirror, verifier->database, &verifier->items[at]);
            if (target_retry(target, &since_ms) || !mirror_is_ok(mirror)) break;
            if (!is_same) report(verifier, verifier->database, verifier->items[at].key);
            mirror->import->verified_count += is_same;
        }
    }
    verifier->count = 0;
    verifier->size = 0;
}

static void verify_libraries(struct mirror *mirror)
{
    struct buf payload = {0};
    (void)dataset_libraries(&mirror->shards[0]->dataset, &payload);
    rdb_function_seal(&payload);
    if (digest_libraries(mirror, buf_slice(&payload)) != digest_target_libraries(mirror))
        ctl_import_fail(mirror->import, CTL_REFUSED, "differs",
                        "the target's function libraries differ from the source's; %s",
                        repair_advice(mirror));
    buf_close(&payload);
}

void mirror_verify(struct mirror *mirror)
{
    struct verifier verifier = {.mirror = mirror};
    struct dataset_collection collection;
    mirror->import->verified_count = 0;
    for (struct mirror_walk walk = {.mirror = mirror, .activity = "verifying"};
         mirror_next(&walk);) {
        if (walk.database != verifier.database || verifier.count == GROUP_COUNT ||
            verifier.size > GROUP_SIZE)
            verify_group(&verifier);
        verifier.database = walk.database;
        verifier.items[verifier.count++] = walk.item;
        verifier.size += walk.item.entry->value_size;
        if (walk.item.type != KEY_STRING &&
            dataset_collection(&walk.shard->dataset, walk.stored, &walk.item, &collection))
            verifier.size += collection.metadata.count * ELEMENT_SIZE_ASSUMED;
    }
    verify_group(&verifier);
    for (struct scan scan = {.mirror = mirror}; next_key(&scan);) {
        if (is_extra(&scan)) report(&verifier, scan.database, scan.key);
    }
    if (verifier.difference_count > 0) {
        ctl_import_fail(mirror->import, CTL_REFUSED, "differs",
                        "keys that differ on the target: %" PRIu64 "; %s",
                        verifier.difference_count, repair_advice(mirror));
    }
    if (mirror_is_ok(mirror) && mirror_selects_all(mirror)) verify_libraries(mirror);
}
