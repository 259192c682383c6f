/* Compares, writes and verifies the keys of the plan with the copy engine. */
#include "client/kvctl/undo/undo.h"

#include <inttypes.h>

#include "client/kvctl/ctl_util.h"

#define TOLERANCE_MS 1000u   /* Migrations and leader changes shift relative TTLs. */
#define REVISIONS_COUNT 512u /* Requested together. */

static bool is_ok(struct undo *undo)
{
    for (uint32_t at = 0; at < undo->shard_count; at++) {
        if (undo->shards[at]->dataset.error == NULL) continue;
        ctl_import_fail(undo->import, CTL_REFUSED, "source", "cannot read the old data: %s",
                        undo->shards[at]->dataset.error);
    }
    return mirror_is_ok(&undo->mirror);
}

static void show_progress(struct undo *undo, const char *activity, uint64_t count, uint64_t total)
{
    char text[CTL_IMPORT_TEXT_SIZE];
    if (count % 256 != 0) return;
    (void)snprintf(text, sizeof text, "%s: %" PRIu64 " of %" PRIu64 " keys", activity, count,
                   total);
    ctl_progress_say(&undo->import->progress, text);
}

/* ---- old values ------------------------------------------------------------------------------ */

/* @key may be NULL for UNDO_SINCE. */
static struct dataset *dataset_of(struct undo *undo, uint32_t database, struct slice name,
                                  const struct undo_key *key)
{
    if (undo->kind == UNDO_SINCE) return &mirror_owner(&undo->mirror, database, name)->dataset;
    CHECK(key != NULL);
    return &undo->shards[key->shard]->dataset;
}

static bool find_old(struct dataset *dataset, uint32_t database, struct slice name,
                     struct dataset_item *item)
{
    return dataset_find(dataset, space_of_keys(store_databases(dataset->store)[database]), name,
                        item);
}

/* Returns @entry, or NULL if the key did not exist or has expired since. Check is_ok() before acting on NULL. */
static const struct rdb_entry *load(struct undo *undo, uint32_t database, struct slice name,
                                    const struct undo_key *key, struct rdb_entry *entry)
{
    struct encoder *encoder = &undo->mirror.encoder;
    struct dataset *dataset = encoder->dataset = dataset_of(undo, database, name, key);
    struct dataset_item item;
    if (!find_old(dataset, database, name, &item) ||
        encoder_entry(encoder, store_databases(dataset->store)[database], &item, entry) !=
            ENCODER_OK)
        return NULL;
    undo->mirror.target.avoids_restore = encoder->is_ambiguous;
    return entry;
}

static void request(struct undo *undo, uint32_t database, struct slice name,
                    const struct undo_key *key)
{
    struct dataset *dataset = dataset_of(undo, database, name, key);
    struct dataset_item item;
    const uint64_t size = find_old(dataset, database, name, &item)
                              ? dataset_size_estimate(
                                    dataset, store_databases(dataset->store)[database], &item)
                              : 0;
    verifier_add(&undo->mirror.copy.verifier,
                 &(struct verifier_key){.database = database, .key = name, .size = size});
}

static void begin_reading(struct undo *undo,
                          void (*visit)(void *context, const struct verifier_key *key))
{
    undo->mirror.copy.verifier = (struct verifier){.target = &undo->mirror.target,
                                                   .visit = visit,
                                                   .context = undo,
                                                   .tolerance_ms = TOLERANCE_MS};
}

/* ---- comparing ------------------------------------------------------------------------------- */

static void compare_key(void *context, const struct verifier_key *read)
{
    struct undo *undo = context;
    struct copy *copy = &undo->mirror.copy;
    const uint32_t database = (uint32_t)read->database;
    struct undo_key *key = undo_plan_find(undo, database, read->key);
    struct rdb_entry entry;
    const struct rdb_entry *old = load(undo, database, read->key, key, &entry);
    const bool is_same = verifier_match(&copy->verifier, read, old, NULL) == CTL_MATCH_EQUAL;
    if (key == NULL && is_same) return;
    if (key == NULL) key = undo_plan_add(undo, database, read->key);
    if ((undo->flushed_later >> database & 1) != 0) key->change_count = 1;
    key->state = is_same ? UNDO_SAME : UNDO_DIFFERENT;
    key->exists = verifier_exists(read);
    key->is_new = old == NULL;
    if (undo_plan_writes(undo, key)) room_add_change(&copy->room, &copy->verifier, read, old);
}

/* Adds the selected keys that differ from their old state to the plan. */
static void compare_selection(struct undo *undo)
{
    struct mirror *mirror = &undo->mirror;
    struct dataset_item item;
    bool has_key = !ctl_import_has_prefix(undo->import);
    for (struct mirror_walk walk = {.mirror = mirror, .activity = "comparing"}; mirror_next(&walk);
         has_key = true)
        request(undo, walk.database, walk.item.key, NULL);
    for (struct target_scan scan = {.target = &mirror->target}; target_scan_next(&scan);
         has_key = true) {
        const uint32_t database = (uint32_t)scan.database;
        if (!find_old(dataset_of(undo, database, scan.key, NULL), database, scan.key, &item))
            request(undo, database, scan.key, NULL);
    }
    if (!has_key && is_ok(undo))
        ctl_import_fail(undo->import, CTL_REFUSED, "not_found",
                        "no key had that prefix then or has it now; --prefix is not a pattern");
}

static void compare_plan(struct undo *undo)
{
    struct rdb_entry entry;
    uint64_t count = 0;
    for (struct undo_walk walk = {0}; is_ok(undo) && undo_plan_next(undo, &walk);) {
        show_progress(undo, "comparing", ++count, undo->keys.size / sizeof *walk.key);
        if (walk.key->state == UNDO_PENDING || walk.key->change_count > 0 || undo->gap_ms != 0) {
            request(undo, walk.database, walk.name, walk.key);
        } else if (load(undo, walk.database, walk.name, walk.key, &entry) != NULL) {
            room_add(&undo->mirror.copy.room, walk.database, &entry);
        } else {
            walk.key->state = UNDO_SAME; /* All of its fields have expired. */
        }
    }
}

/* Marks the keys that no longer have the revision that the mistake left. Advances @walk by some keys. */
static bool check_revisions(struct undo *undo, struct undo_walk *walk)
{
    struct target *target = &undo->mirror.target;
    struct undo_key *keys[REVISIONS_COUNT];
    uint32_t count = 0;
    while (count < REVISIONS_COUNT && undo_plan_next(undo, walk)) {
        struct undo_key *key = walk->key;
        if (key->change_count > 0) continue;
        if (key->revision == 0 || key->revision == TXN_SAME_REVISION) {
            key->change_count = key->revision != 0 || key->exists;
            continue;
        }
        keys[count++] = key;
        target_put_select(&target->redis.out, walk->database);
        resp_put_command(&target->redis.out,
                         TARGET_COMMAND("KV.TXN", slice_text("IF"), slice_text("1"),
                                        slice_text("REVISION"), walk->name, slice_text("="),
                                        TARGET_NUMBER(key->revision)));
    }
    for (uint32_t i = 0; i < count; i++) {
        (void)target_expect(target, "SELECT");
        const struct resp_node *reply = target_expect(target, "KV.TXN");
        if (reply->span > 1) keys[i]->change_count = reply[1].integer != 1;
    }
    return count > 0;
}

void undo_copy_compare(struct undo *undo)
{
    struct copy *copy = &undo->mirror.copy;
    room_init(&copy->room, &undo->mirror.target);
    begin_reading(undo, compare_key);
    copy->verifier.model = &copy->room.model;
    if (undo->kind == UNDO_SINCE) {
        compare_selection(undo);
    } else {
        compare_plan(undo);
    }
    verifier_flush(&copy->verifier);
    struct undo_walk walk = {0};
    for (int64_t since_ms = 0; is_ok(undo) && undo->gap_ms != 0 && undo->kind != UNDO_SINCE;) {
        struct undo_walk next = walk;
        if (!check_revisions(undo, &next)) break;
        if (!target_retry(&undo->mirror.target, &since_ms)) walk = next;
    }
}

/* ---- writing --------------------------------------------------------------------------------- */

static bool catch_up(struct undo *undo)
{
    return undo_check(undo, undo_log_catch_up(undo));
}

/* The keys of the batch are watched, so the logs show all changes that would not fail it. */
static bool confirm_batch(void *context)
{
    struct undo *undo = context;
    if (!catch_up(undo)) return false;
    for (uint32_t i = 0; i < undo->batch_count; i++) {
        if (undo->batch[i]->change_count > 0) return false;
    }
    return true;
}

static void queue_key(struct undo *undo, const struct undo_walk *walk)
{
    struct target *target = &undo->mirror.target;
    struct rdb_entry entry;
    const struct rdb_entry *old = load(undo, walk->database, walk->name, walk->key, &entry);
    if ((old == NULL && !is_ok(undo)) || !target_use(target, walk->database)) return;
    const char *why = old != NULL ? target_put(target, old) : NULL;
    if (why != NULL) {
        ctl_import_skip(undo->import, walk->database, walk->name, why);
        walk->key->state = UNDO_SKIPPED;
        return;
    }
    if (old == NULL) target_delete(target, walk->name);
    if (!undo->overwrites) target_watch(target, walk->database, walk->name);
    walk->key->change_count = 0;
    undo->batch[undo->batch_count++] = walk->key;
}

void undo_copy_write(struct undo *undo, uint64_t total)
{
    struct target *target = &undo->mirror.target;
    struct undo_walk done = {0};
    uint32_t limit = UNDO_BATCH_COUNT;
    uint64_t count = 0;
    target->confirm = confirm_batch;
    target->context = undo;
    for (int64_t progress_ms = ctl_now_ms(); is_ok(undo);) {
        struct undo_walk walk = done;
        for (undo->batch_count = 0;
             undo->batch_count < limit && !target_is_full(target) && undo_plan_next(undo, &walk);) {
            if (undo_plan_writes(undo, walk.key)) queue_key(undo, &walk);
        }
        if (undo->batch_count == 0) break;
        if (target_commit(target, NULL)) {
            for (uint32_t i = 0; i < undo->batch_count; i++) {
                undo->batch[i]->state = UNDO_WRITTEN;
                show_progress(undo, "writing", ++count, total);
            }
            done = walk;
            limit = 2 * limit < UNDO_BATCH_COUNT ? 2 * limit : UNDO_BATCH_COUNT;
            progress_ms = ctl_now_ms();
            continue;
        }
        /* Each conflict normally removes a key from the plan. A smaller batch is less likely to meet the next one. */
        if (limit == 1 && ctl_now_ms() - progress_ms > undo->import->timeout_ms + TOLERANCE_MS)
            ctl_import_fail(
                undo->import, CTL_NO_ANSWER, "busy",
                "WATCH keeps failing although the keys do not change; run the command again");
        limit = (undo->batch_count + 1) / 2;
        if (is_ok(undo) && catch_up(undo) && undo->batch[0]->change_count > 0)
            progress_ms = ctl_now_ms();
    }
}

/* ---- verifying ------------------------------------------------------------------------------- */

static void verify_key(void *context, const struct verifier_key *read)
{
    struct undo *undo = context;
    struct copy *copy = &undo->mirror.copy;
    const uint32_t database = (uint32_t)read->database;
    const struct undo_key *key = undo_plan_find(undo, database, read->key);
    struct rdb_entry entry;
    const struct rdb_entry *old = load(undo, database, read->key, key, &entry);
    if (verifier_match(&copy->verifier, read, old, NULL) != CTL_MATCH_DIFFERENT) {
        undo->import->verified_count++;
    } else if (key->change_count > 1 || (catch_up(undo) && key->change_count > 1)) {
        undo->import->changed_count++; /* The first change is that of the undo. */
    } else if (is_ok(undo) &&
               (verifier_exists(read) || !room_count_evicted(&copy->room, database))) {
        verifier_report(undo->import, read, ++copy->difference_count);
    }
}

void undo_copy_verify(struct undo *undo, uint64_t total)
{
    struct copy *copy = &undo->mirror.copy;
    uint64_t count = 0;
    begin_reading(undo, verify_key);
    for (struct undo_walk walk = {0}; is_ok(undo) && undo_plan_next(undo, &walk);) {
        if (walk.key->state != UNDO_WRITTEN) continue;
        show_progress(undo, "verifying", ++count, total);
        request(undo, walk.database, walk.name, walk.key);
    }
    verifier_flush(&copy->verifier);
    if (copy->difference_count > 0)
        ctl_import_fail(undo->import, CTL_REFUSED, "differs",
                        "%" PRIu64 " restored keys differ from their old state; run the command "
                        "again with --overwrite, and report a bug if they still do",
                        copy->difference_count);
    room_require_confirmed(&copy->room);
}
