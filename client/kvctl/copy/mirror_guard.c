/* Tells the guard (guard.h) which of the target's keys a mirror has written, and fences a promoted standby's follower.
 *
 * An export stores its fingerprints on the target. A standby needs no space for them: after a restart, they follow
 * from the archive's state at the marker's position. */
#include "client/kvctl/copy/mirror.h"

#include "client/kvctl/ctl_util.h"
#include "storage/base/hash.h"

#define PRUNES_NOTE "prunes"
#define PRUNES_BIT                                                                                 \
    UINT64_C(1) /* In the note of a standby's receipt. The other bits identify the checkpoint. */
/* To check a patch, the whole key is read on both sides. These limit that work for keys that are not small. */
#define SMALL_SIZE (16u * KIB)
#define CHECKED_SIZE_MAX (16u * MIB)
#define CHECKED_SIZE_PER_MS (4u * KIB)
#define BURST_MS 2000
#define ELEMENT_SIZE_ASSUMED 32u

static const struct fingerprint any = {.stable = FINGERPRINT_ANY};

/* ---- finished exports ------------------------------------------------------------------------ */

/* Redis has no place for a receipt, so the source keeps it. The note describes the keys that the export has left. */
static const struct kv_reply *call_source(struct mirror *mirror, const char *command,
                                          const char *word, const uint64_t *note)
{
    const struct ctl_import *import = mirror->import;
    const char *address = mirror->target.url.address;
    const uint64_t seed = hash64(import->name, strlen(import->name)) +
                          ctl_import_state_database(import);
    const struct slice id = TARGET_NUMBER(hash64_seeded(address, strlen(address), seed) &
                                          RECEIPT_NUMBER_MASK);
    const struct slice last = TARGET_NUMBER(note != NULL ? *note : 0);
    const struct kv_bytes args[] = {kv_text(command), kv_text(word), kv_bytes_of(id.data, id.size),
                                    kv_bytes_of(last.data, last.size)};
    const struct kv_reply *reply = NULL;
    /* These commands can be retried like reads. */
    return kv_command(import->ctl->kv, KV_READ, args, note != NULL ? 4 : 3, &reply) == KV_OK ? reply
                                                                                             : NULL;
}

void mirror_record_export(struct mirror *mirror)
{
    struct ctl_import *import = mirror->import;
    if (!import->prunes || !mirror_is_ok(mirror)) return;
    const uint64_t summary = fingerprint_summary(&mirror->guard.prints);
    if (call_source(mirror, "KV.RECEIPT", "PREPARE", NULL) == NULL ||
        call_source(mirror, "KV.RECEIPT", "COMMIT", &summary) == NULL)
        ctl_note(
            import->ctl, &import->progress,
            "warning: the cluster has not recorded this export, so repeating it would replace "
            "newer writes on the target; that needs release 0.6 and +set +exists ~kvctl-import:*");
}

static bool has_changed_since_export(struct mirror *mirror)
{
    const struct kv_reply *reply = call_source(mirror, "KV.NEWER", mirror->import->name, NULL);
    return reply != NULL && reply->count == 2 && reply->items[1].integer >= 0 &&
           !fingerprint_matches_summary(&mirror->guard.prints, (uint64_t)reply->items[1].integer);
}

/* ---- starting -------------------------------------------------------------------------------- */

/* Two backup files of a cluster are two imports, whereas an archive advances between two runs of one command. */
static uint64_t identity_of(const struct mirror *mirror)
{
    const struct source_set *set = mirror->set;
    uint64_t identity = mirror->point_hash + mirror->import->prunes +
                        (mirror->resumes_ttls ? 2 : 0);
    if (mirror->is_archive) return identity;
    identity = hash64_seeded(&set->sources[0]->last_index, sizeof(uint64_t), identity);
    for (uint32_t i = 1; i < set->cut.count; i++)
        identity = hash64_seeded(&set->cut.shards[i].index, sizeof(uint64_t), identity);
    return identity;
}

/* Adding --prune to the command is the instruction to replace the target's data. Repeating it is not. */
static void accept_prune(struct mirror *mirror, bool has_marker)
{
    struct guard *guard = &mirror->guard;
    const uint64_t has_pruned = mirror->is_standby ? guard->receipt.note & PRUNES_BIT
                                                   : guard_get_note(guard, PRUNES_NOTE);
    if (has_pruned != 0 && !conflict_may_write(mirror->import->choice, true)) return;

    /* The stored fingerprints of keys that clients have deleted must go too. */
    if (guard->persists) fingerprint_list(&guard->prints, &guard->log.unsaved);
    fingerprint_close(&guard->prints);
    guard->age = GUARD_NONE_NEWER;
    guard_survey(guard);
    guard_adopt_definitions(guard);
    mirror->replaces_target = mirror->is_standby || has_marker || !has_changed_since_export(mirror);
    if (!mirror->replaces_target) fingerprint_close(&guard->prints);
}

static void fail_as_fenced(struct mirror *mirror)
{
    struct ctl_import *import = mirror->import;
    mirror_fail_as(mirror, STANDBY_FENCED);
    ctl_import_fail(import, CTL_REFUSED, "conflict",
                    "clients have written to this standby, so it counts as promoted: stop running "
                    "this command, and delete the key %s. To discard their writes instead, run "
                    "it once with --prune --overwrite",
                    import->name);
}

bool mirror_claim(struct mirror *mirror, bool is_first)
{
    struct ctl_import *import = mirror->import;
    struct target *target = &mirror->target;
    struct guard *guard = &mirror->guard;
    mirror->replaces_target = false;
    ctl_keyset_close(&mirror->unchecked);
    if (!is_first) {
        const bool has_lost_data = target->has_lost_data;
        const bool has_marker = target_claim(target);
        if (has_lost_data || !has_marker) guard_log_load(guard);
        return has_marker;
    }

    guard->target = target;
    guard->is_exclusive = mirror->follows || !target->is_cluster;
    guard->remembers = guard->is_exclusive || mirror->is_archive || mirror->resumes_ttls;
    guard->persists = guard->remembers && !mirror->is_standby;
    const bool has_marker = guard_claim(guard, guard->is_exclusive ? 0 : identity_of(mirror));
    if (guard->is_exclusive && import->prunes) accept_prune(mirror, has_marker);
    if (target->previous_state == STANDBY_FENCED && !mirror->replaces_target)
        fail_as_fenced(mirror);
    return has_marker;
}

void mirror_begin_writing(struct mirror *mirror)
{
    struct guard *guard = &mirror->guard;
    if (!guard->is_exclusive) {
        guard_begin(guard, 0);
    } else if (!mirror->is_standby) {
        guard_set_note(guard, PRUNES_NOTE, mirror->import->prunes);
    } else {
        guard->changed = GUARD_ALL_DATABASES; /* All keys have just been checked. */
        mirror_renew_receipt(mirror, false);
    }
    mirror_raise_tokens(mirror);
}

static uint64_t checkpoint_note(const struct mirror *mirror)
{
    return mirror->target.checkpoint.state_hash & RECEIPT_NUMBER_MASK & ~PRUNES_BIT;
}

/* Unlike the marker's revision, the position does not advance while the follower only reports its status. */
void mirror_renew_receipt(struct mirror *mirror, bool has_flushed)
{
    struct guard *guard = &mirror->guard;
    const uint64_t note = checkpoint_note(mirror) | mirror->import->prunes;
    if (!mirror->is_standby) return;
    if (has_flushed) {
        guard->changed = GUARD_ALL_DATABASES;
        guard->definitions.exists = false;
        guard_record_definitions(guard);
    }

    guard->receipt.omitted = ~guard->changed;
    if (guard->changed != 0) receipt_prepare(&guard->receipt);
    if (guard->changed != 0 || note != guard->receipt.note) receipt_commit(&guard->receipt, note);
    guard->receipt.omitted = guard->changed = 0;
}

/* ---- a restarted follower -------------------------------------------------------------------- */

/* The target may still have a key that has expired by the dataset's clock. */
static struct fingerprint fingerprint_of_item(struct mirror *mirror, uint32_t database,
                                              const struct dataset_item *item)
{
    struct rdb_entry entry;
    if (mirror_encode(mirror, database, item, &entry) != ENCODER_OK) return any;
    return fingerprint_without_times(guard_fingerprint(&mirror->guard, &entry));
}

static struct fingerprint_id id_of(const struct mirror *mirror, uint32_t database, struct slice key)
{
    return fingerprint_id_of(ctl_import_target(mirror->import, database), key);
}

void mirror_assume_keys(struct mirror *mirror)
{
    const enum standby_state previous = mirror->target.previous_state;
    for (struct mirror_walk walk = {.mirror = mirror, .activity = "resuming"};
         mirror_next(&walk);) {
        guard_remember(&mirror->guard, id_of(mirror, walk.database, walk.item.key),
                       fingerprint_of_item(mirror, walk.database, &walk.item));
        target_refresh_status(&mirror->target);
    }

    mirror_check_definitions(mirror);
    if ((previous == STANDBY_FINISHED || previous == STANDBY_VERIFYING) &&
        !conflict_may_write(mirror->import->choice, !mirror_has_same_indexes(mirror)))
        fail_as_fenced(mirror);
    guard_audit(&mirror->guard, GUARD_ALL_DATABASES);
}

void mirror_survey_standby(struct mirror *mirror)
{
    struct guard *guard = &mirror->guard;
    const bool was_copying = mirror->target.checkpoint.index == 0;
    if (!was_copying && guard->receipt.exists &&
        (guard->receipt.note & ~PRUNES_BIT) == checkpoint_note(mirror)) {
        guard->age = GUARD_BY_RECEIPT;
    } else if (guard->revision != 0) {
        guard->age = GUARD_BY_REVISION;
    } else if (was_copying) {
        guard->age = GUARD_NONE_NEWER;
    } else {
        guard->age = guard->receipt.exists ? GUARD_BY_RECEIPT : GUARD_ALL_NEWER;
        ctl_note(mirror->import->ctl, &mirror->import->progress,
                 "warning: the standby has no record of its follower's last writes, so these can "
                 "count as conflicts");
    }
    guard_survey(guard);
}

/* ---- patches --------------------------------------------------------------------------------- */

static uint64_t size_of(struct mirror *mirror, uint32_t database, const struct dataset_item *item)
{
    struct dataset *dataset = &mirror_owner(mirror, database, item->key)->dataset;
    struct dataset_collection collection = {0};
    if (key_type_is_collection(item->type))
        (void)dataset_collection(dataset, store_databases(dataset->store)[database], item,
                                 &collection); /* An error is sticky. */
    const uint64_t assumed = collection.metadata.count * (item->type == KEY_CHUNKED_STRING
                                                              ? collection.metadata.chunk_size
                                                              : ELEMENT_SIZE_ASSUMED);
    const uint64_t known =
        fingerprint_get(&mirror->guard.prints, id_of(mirror, database, item->key)).size;
    return assumed > known ? assumed : known;
}

/* Returns FINGERPRINT_ANY if the key is too large, or the budget is used up. */
static struct fingerprint try_fingerprint(struct mirror *mirror, uint32_t database,
                                          const struct dataset_item *item)
{
    const uint64_t size = size_of(mirror, database, item);
    const int64_t now_ms = ctl_now_ms();
    if (size > CHECKED_SIZE_MAX || (size > SMALL_SIZE && mirror->checked_ms > now_ms)) {
        if (size <= CHECKED_SIZE_MAX) (void)ctl_keyset_add(&mirror->unchecked, database, item->key);
        return (struct fingerprint){
            .stable = FINGERPRINT_ANY,
            .size = (uint32_t)(size <= CHECKED_SIZE_MAX ? size : UINT32_MAX)};
    }
    if (mirror->checked_ms < now_ms - BURST_MS) mirror->checked_ms = now_ms - BURST_MS;
    if (size > SMALL_SIZE) mirror->checked_ms += (int64_t)(size / CHECKED_SIZE_PER_MS);
    return fingerprint_of_item(mirror, database, item);
}

void mirror_announce_patch(struct mirror *mirror, uint32_t database,
                           const struct dataset_item *item)
{
    const bool is_document = item->type == KEY_JSON; /* Only its expiry has changed. */
    guard_announce(&mirror->guard, is_document ? GUARD_REPLACE : GUARD_PATCH, item->key,
                   is_document ? any : try_fingerprint(mirror, database, item));
}

void mirror_forget_key(struct mirror *mirror, uint32_t database, struct slice key)
{
    guard_remember(&mirror->guard, id_of(mirror, database, key), any);
}

static void refresh_key(void *context, uint64_t number, struct slice key)
{
    struct mirror *mirror = context;
    const uint32_t database = (uint32_t)number;
    struct dataset_item item;
    if (mirror_find(mirror, database, key, &item) &&
        fingerprint_get(&mirror->guard.prints, id_of(mirror, database, key)).stable ==
            FINGERPRINT_ANY)
        guard_remember(&mirror->guard, id_of(mirror, database, key),
                       try_fingerprint(mirror, database, &item));
}

void mirror_refresh_fingerprints(struct mirror *mirror)
{
    if (mirror->checked_ms <= ctl_now_ms() - BURST_MS / 2 && mirror_is_ok(mirror))
        ctl_keyset_drain(&mirror->unchecked, refresh_key, mirror);
}
