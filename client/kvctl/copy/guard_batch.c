/* Follows the changes of one batch from their announcement to the commit. */
#include "client/kvctl/copy/guard_inner.h"

#include "client/kvctl/copy/ctl_live.h"
#include "client/kvctl/ctl_util.h"
#include "storage/base/mem.h"

/* FlashKV limits the watched keys of a connection, and Redis needs quadratic time for them. */
#define WATCHED_CLUSTER_MAX 40000u
#define WATCHED_REDIS_MAX 10000u
/* Expiry aborts a transaction too. After this many aborts, or so slow a check, it reads expiring keys instead. */
#define ABORTS_MAX 3u
#define LARGE_ABORTS_MAX 6u /* For a large hash whose fields keep expiring. */
#define SLOW_CHECK_MS 1000u
#define READ_SIZE_MAX KIB       /* Of a value that a transaction reads if there is a choice. */
#define GROUP_SIZE (4u * MIB)   /* Of the values that are read together. */
#define GARBAGE_COUNT_MIN 4096u /* Of buckets. */

static uint64_t write_count(const struct guard *guard)
{
    return guard->writes.size / sizeof(struct guard_write);
}

static struct guard_write *write_at(const struct guard *guard, uint64_t at)
{
    return (struct guard_write *)(void *)guard->writes.data + at;
}

static bool is_kvctl_key(struct slice key)
{
    return slice_has_prefix(key, slice_text(CTL_IMPORT_PREFIX));
}

struct slice guard_name(const struct guard *guard, const struct guard_write *write)
{
    return write->name_size > 0 ? slice_of(guard->names.data + write->name_offset, write->name_size)
                                : slice_text("");
}

void guard_announce(struct guard *guard, enum guard_kind kind, struct slice key,
                    struct fingerprint print)
{
    const uint64_t database = guard->target->database;
    const bool is_unknown = print.stable == FINGERPRINT_ANY;
    if (is_kvctl_key(key) || !target_is_ok(guard->target)) return;
    const struct guard_write write = {.kind = kind,
                                      .id = fingerprint_id_of(database, key),
                                      .print = print,
                                      .name_offset = guard->names.size,
                                      .name_size = key.size,
                                      .is_unchecked = (guard->replaced >> database & 1) != 0,
                                      .is_read_back = is_unknown && kind == GUARD_REPLACE};
    buf_append(&guard->names, key.data, key.size);
    buf_append(&guard->writes, &write, sizeof write);
}

bool guard_announce_patch(struct guard *guard, struct slice key, struct slice probes,
                          struct fingerprint_change *change, struct fingerprint print)
{
    const struct fingerprint_id old = fingerprint_id_of(
        guard_origin(guard, guard->target->database), key);
    const uint64_t offset = guard->patches.size;
    const uint64_t count = write_count(guard);
    buf_append(&guard->patches, probes.data, probes.size);
    if (change != NULL) {
        print = fingerprint_get(&guard->prints, old);
        if (!fingerprint_apply(&guard->prints, old.hash, &print, change,
                               target_now_ms(guard->target), &guard->patches)) {
            guard->patches.size = offset;
            return false;
        }
    }
    guard_announce(guard, GUARD_PATCH, key, print);
    if (write_count(guard) == count) return true;
    struct guard_write *write = write_at(guard, count);
    write->patch_offset = offset;
    write->probes_size = probes.size;
    write->buckets_size = guard->patches.size - offset - probes.size;
    write->is_incremental = change != NULL;
    return true;
}

void guard_announce_database(struct guard *guard, enum guard_kind kind, uint64_t other)
{
    const struct guard_write write = {
        .kind = kind, .id = {guard->target->database, other}, .is_unchecked = true};
    const uint32_t databases = 1u << write.id.space | (kind == GUARD_SWAP ? 1u << other : 0);
    CHECK(guard->names.size == 0);
    guard_audit(guard, databases & ~guard->replaced);
    guard_warn(guard, "a database between its check and a flush or swap",
               "WATCH cannot cover a database");
    guard->replaced |= databases;
    buf_append(&guard->writes, &write, sizeof write);
}

uint64_t guard_origin(const struct guard *guard, uint64_t space)
{
    uint64_t at = 0;
    while (at < write_count(guard) && !guard_is_key(write_at(guard, at))) at++;
    while (at-- > 0) {
        const struct guard_write *write = write_at(guard, at);
        if (write->id.space == space) {
            if (write->kind == GUARD_FLUSH) return GUARD_FLUSHED;
            space = write->id.hash;
        } else if (write->kind == GUARD_SWAP && write->id.hash == space) {
            space = write->id.space;
        }
    }
    return space;
}

struct guard_write *guard_find_write(const struct hashtable *last, struct fingerprint_id id)
{
    HASHTABLE_EACH(struct guard_write, write, last, id.hash, node) {
        /* NOLINTNEXTLINE(clang-analyzer-security.ArrayBound): the node is a field of the write. */
        if (write->id.space == id.space) return write;
    }
    return NULL;
}

struct hashtable guard_last_writes(const struct guard *guard)
{
    uint64_t count = 1;
    while (count < write_count(guard)) count *= 2;
    struct hashtable last = hashtable_of(mem_zero(count * sizeof(struct hashtable_node *)), count);
    for (uint64_t at = 0; at < write_count(guard); at++)
        hashtable_link(&last, &write_at(guard, at)->node, write_at(guard, at)->id.hash);
    return last;
}

static bool may_dump(struct target *target)
{
    return target_try(target, ctl_import_state_database(target->import),
                      TARGET_COMMAND("DUMP", slice_text(target->import->name)))
               ->kind != RESP_ERROR;
}

/* Whether expiry may keep aborting the transaction. A key that expires as a whole does that only once. */
static bool is_unwatchable(const struct guard *guard, struct fingerprint known,
                           uint32_t abort_count)
{
    if (!fingerprint_is_due(known, target_now_ms(guard->target) + 2 * guard->check_ms))
        return false;
    if (known.size > READ_SIZE_MAX)
        return fingerprint_has_buckets(known) && abort_count >= LARGE_ABORTS_MAX;
    return abort_count >= ABORTS_MAX || guard->check_ms >= SLOW_CHECK_MS;
}

/* Each key is either watched, or read by the transaction. If there are too many, the large ones are watched first. */
void guard_watch(struct guard *guard, uint32_t abort_count)
{
    struct target *target = guard->target;
    const uint64_t count = write_count(guard);
    uint64_t room = target->is_cluster ? WATCHED_CLUSTER_MAX : WATCHED_REDIS_MAX;
    const bool is_too_large = count > room;
    bool has_unwatched = false;
    target->watched.size = 0;
    if (target->is_pipelined && count > 0)
        guard_warn(guard, "a key between its check and its copy",
                   "the user lacks +@transaction or +select");
    if (target->is_pipelined || count == 0 || conflict_may_write(target->import->choice, true))
        return;

    for (uint64_t i = 0; i < 2 * count; i++) {
        struct guard_write *write = write_at(guard, i % count);
        const struct fingerprint known = fingerprint_get(&guard->prints, write->id);
        if ((known.size > READ_SIZE_MAX || !is_too_large) != (i < count)) continue;
        write->is_unwatched = false;
        if (write->is_unchecked || write->is_dropped) continue;
        write->is_unwatched = room == 0 || is_unwatchable(guard, known, abort_count);
        has_unwatched |= write->is_unwatched;
        if (write->is_unwatched) continue;
        room--;
        target_watch(target, write->id.space, guard_name(guard, write));
    }
    if (!has_unwatched || may_dump(target)) return;
    guard_warn(guard, "a key that its transaction cannot watch", "the user may not run DUMP");
    for (uint64_t i = 0; i < count; i++) write_at(guard, i)->is_unwatched = false;
}

/* ---- checking -------------------------------------------------------------------------------- */

static void judge_all(struct guard *guard, bool was_sent)
{
    for (uint64_t at = 0; at < write_count(guard) && target_is_ok(guard->target);) {
        struct guard_write *group = write_at(guard, at);
        uint32_t count = 0;
        uint64_t name_size = 0;
        uint64_t size = 0;
        for (; at < write_count(guard) && group[count].id.space == group->id.space &&
               count < VERIFIER_GROUP_COUNT && name_size < TARGET_PIECE_SIZE && size < GROUP_SIZE;
             at++, count++) {
            name_size += group[count].name_size;
            if (group[count].probes_size == 0)
                size += fingerprint_get(&guard->prints, group[count].id).size;
        }
        if ((guard->replaced >> group->id.space & 1) == 0)
            guard_judge(guard, group, count, was_sent);
    }
}

enum verdict { VERDICT_UNANNOUNCED, VERDICT_WRITE, VERDICT_DROP };

static bool is_log_write(const struct guard *guard, struct slice command, struct slice key)
{
    char name[TARGET_NAME_SIZE];
    return slice_equal(key, guard_log_name(guard->target, name)) &&
           !slice_equal_fold(command, "del");
}

static enum verdict verdict_of(const struct guard *guard, const struct hashtable *last,
                               uint64_t database, const struct resp_reply *command)
{
    const struct slice name = command->nodes[1].text;
    if (command->count == 2 || slice_equal_fold(name, "select")) return VERDICT_WRITE;
    if (slice_equal_fold(name, "flushdb") || slice_equal_fold(name, "swapdb"))
        return (guard->replaced >> database & 1) != 0 ? VERDICT_WRITE : VERDICT_UNANNOUNCED;

    const bool is_second = slice_equal_fold(name, "rename") || slice_equal_fold(name, "xgroup");
    const struct slice key = command->nodes[is_second ? 3 : 2].text;
    /* The log can be dropped between two attempts. */
    if (is_kvctl_key(key))
        return guard->log.is_dropped && is_log_write(guard, name, key) ? VERDICT_DROP
                                                                       : VERDICT_WRITE;
    const struct guard_write *write = guard_find_write(last, fingerprint_id_of(database, key));
    if (write == NULL) return VERDICT_UNANNOUNCED;
    return write->is_dropped ? VERDICT_DROP : VERDICT_WRITE;
}

/* Removes the commands of dropped keys in place. Returns true if there were any. */
static bool filter(struct guard *guard, const struct hashtable *last)
{
    struct target_batch *batch = &guard->target->batch;
    const uint64_t size = batch->commands.size;
    struct resp_reply command = {0};
    struct buf deletion = {0};
    uint64_t database = 0;
    batch->commands.size = 0;
    for (uint64_t at = 0; at < size; at += command.size) {
        CHECK(resp_read(&command, slice_of(batch->commands.data + at, size - at)) == RESP_OK);
        struct slice bytes = slice_of(batch->commands.data + at, command.size);
        if (slice_equal_fold(command.nodes[1].text, "select"))
            database = ctl_live_number(command.nodes[2].text);
        const enum verdict verdict = verdict_of(guard, last, database, &command);
        CHECK(verdict != VERDICT_UNANNOUNCED);

        if (verdict == VERDICT_DROP && slice_equal_fold(command.nodes[1].text, "rename")) {
            deletion.size = 0;
            resp_put_command(&deletion, TARGET_COMMAND("DEL", command.nodes[2].text));
            bytes = buf_slice(&deletion);
        } else if (verdict == VERDICT_DROP) {
            batch->count--;
            continue;
        }
        CHECK(bytes.size <= command.size);
        memmove(batch->commands.data + batch->commands.size, bytes.data, bytes.size);
        batch->commands.size += bytes.size;
    }
    resp_reply_close(&command);
    buf_close(&deletion);
    return batch->commands.size != size;
}

bool guard_check(struct guard *guard, bool was_sent)
{
    const int64_t begin_ms = ctl_now_ms();
    judge_all(guard, was_sent);
    if (write_count(guard) > 0) guard->check_ms = (uint64_t)(ctl_now_ms() - begin_ms);
    if (guard->is_exclusive && !guard->is_rehearsal) guard_require_choice(guard);
    if (!target_is_ok(guard->target)) return false;

    /* A batch may change a key several times. */
    const struct hashtable last = guard_last_writes(guard);
    for (uint64_t at = 0; at < write_count(guard); at++) {
        const struct guard_write *write = write_at(guard, at);
        if (write->is_dropped) guard_find_write(&last, write->id)->is_dropped = true;
    }
    for (uint64_t at = 0; at < write_count(guard); at++) {
        struct guard_write *write = write_at(guard, at);
        write->is_dropped = guard_find_write(&last, write->id)->is_dropped;
    }

    const bool has_changed = filter(guard, &last);
    mem_free(last.buckets);
    return has_changed;
}

/* ---- after the commit ------------------------------------------------------------------------ */

static void apply(struct guard *guard, const struct guard_write *write)
{
    struct keydir **spaces = guard->prints.spaces;
    struct keydir *own = spaces[write->id.space];
    struct guard_sums *sums = guard->tally.databases;
    const struct guard_sums own_sums = sums[write->id.space];
    guard->changed |= 1u << write->id.space;
    if (write->kind == GUARD_FLUSH) {
        keydir_destroy(own);
        spaces[write->id.space] = NULL;
        sums[write->id.space] = (struct guard_sums){0};
    } else if (write->kind == GUARD_SWAP) {
        spaces[write->id.space] = spaces[write->id.hash];
        spaces[write->id.hash] = own;
        sums[write->id.space] = sums[write->id.hash];
        sums[write->id.hash] = own_sums;
    } else if (guard->target->diverged[0] != 0) { /* One of the commands has failed. */
        guard_remember(guard, write->id, (struct fingerprint){.stable = FINGERPRINT_ANY});
    } else {
        fingerprint_set(&guard->kept, write->id, (struct fingerprint){0});
        if (guard->remembers) guard_set_print(guard, write->id, write->print);
        CHECK(fingerprint_decode(&guard->prints, guard_buckets(guard, write)));
    }
}

/* The totals and the batch's records include the change. */
static void retract(struct guard *guard, const struct guard_write *write)
{
    struct ctl_import *import = guard->target->import;
    uint64_t *total = write->print.stable == FINGERPRINT_ABSENT ? &import->deleted_count
                                                                : &import->copied_count;
    *total -= *total > 0;
    guard_log_note_change(guard, write->id);
}

static void adopt_key(void *context, const struct verifier_key *key)
{
    guard_adopt(context, key);
}

/* A sweep visits all keys, so the allowed garbage grows with their number. */
static void sweep_buckets(struct guard *guard)
{
    /* In these phases, some fingerprints are in other tables. */
    if (guard->is_rehearsal || (guard->stores_only_ttls && !guard->persists)) return;
    if (fingerprint_bucket_count(&guard->prints) <=
        2 * guard->bucket_count + GARBAGE_COUNT_MIN + fingerprint_count(&guard->prints) / 16)
        return;
    fingerprint_sweep_buckets(&guard->prints);
    guard->bucket_count = fingerprint_bucket_count(&guard->prints);
}

void guard_end_batch(struct guard *guard, bool is_executed)
{
    struct verifier verifier = {.target = guard->target, .visit = adopt_key, .context = guard};
    for (uint64_t at = 0; at < write_count(guard) && is_executed; at++) {
        const struct guard_write *write = write_at(guard, at);
        if (write->is_dropped) retract(guard, write);
        if (write->is_dropped || guard->target->import->is_dry_run) continue;
        apply(guard, write);
        if (write->is_read_back)
            verifier_add(&verifier, &(struct verifier_key){.database = write->id.space,
                                                           .key = guard_name(guard, write),
                                                           .size = write->print.size});
    }
    verifier_flush(&verifier);
    guard_undo_races(guard);

    guard->writes.size = guard->names.size = guard->patches.size = guard->replaced = 0;
    sweep_buckets(guard);
    buf_trim(&guard->patches, MIB);
    buf_trim(&guard->writes, MIB);
    buf_trim(&guard->names, MIB);
}
