#include "client/kvctl/copy/target.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "node/types/score.h"
#include "node/types/type.h"

/* A copy commits at either of these limits. */
#define FULL_COUNT 1000u
#define FULL_SIZE (256u * KIB)
/* A transaction of the source that exceeds one of these causes a new copy. */
#define ATOMIC_COUNT_MAX (RESP_NODES_MAX / 4)
#define ATOMIC_SIZE_MAX (512u * MIB)

static const struct target_checkpoint no_checkpoint;

bool target_is_ok(struct target *target)
{
    return ctl_import_is_running(target->import) && target->diverged[0] == 0;
}

void target_diverge(struct target *target, const char *format, ...)
{
    va_list arguments;
    if (target->diverged[0] != 0) return;
    va_start(arguments, format);
    (void)vsnprintf(target->diverged, sizeof target->diverged, format, arguments);
    va_end(arguments);
}

void target_reject_field_ttls(struct target *target, struct slice key)
{
    char text[CTL_IMPORT_TEXT_SIZE];
    ctl_import_fail(target->import, CTL_REFUSED, "target",
                    "the hash \"%s\" has fields with a TTL, which the target cannot store; use "
                    "Redis 7.4, Valkey 9 or newer, or remove the TTLs with HPERSIST",
                    ctl_import_key_text(key, text));
}

static void clear(struct target_batch *batch)
{
    batch->commands.size = batch->count = 0;
    buf_trim(&batch->commands, 4 * FULL_SIZE);
}

static bool is_full(const struct target_batch *batch)
{
    return batch->count >= FULL_COUNT || batch->commands.size >= FULL_SIZE;
}

static struct buf *append(struct target_batch *batch, uint64_t database)
{
    if (batch->count == 0 || batch->database != database) {
        target_put_select(&batch->commands, database);
        batch->count++;
    }
    batch->database = database;
    batch->count++;
    return &batch->commands;
}

/* ---- transactions ---------------------------------------------------------------------------- */

static bool read_marker(struct target *target, struct target_checkpoint *checkpoint)
{
    const struct ctl_import *import = target->import;
    uint64_t numbers[6];
    clear(&target->batch);
    clear(&target->staging);
    target->diverged[0] = 0;
    target->has_lost_data = target->has_flush = false;
    const struct resp_node *reply = target_call(
        target, ctl_import_state_database(import),
        TARGET_ARGS(slice_text("GET"), slice_text(import->name)));
    char *at = target->marker;
    (void)ctl_import_key_text(reply->text, target->marker);
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++)
        numbers[i] = strtoull(at, &at, 10);
    *checkpoint = (struct target_checkpoint){numbers[2], numbers[3], (int64_t)numbers[4],
                                             numbers[5]};
    return target->marker[0] != 0;
}

/* Watches the marker. Returns true if the batch that sets it to @next is still to be executed. */
static bool watch_marker(struct target *target, const char *next, bool was_sent)
{
    struct ctl_import *import = target->import;
    char found[CTL_IMPORT_TEXT_SIZE];
    target_put_select(&target->redis.out, ctl_import_state_database(import));
    ctl_redis_put(&target->redis, "WATCH", slice_text(import->name));
    ctl_redis_put(&target->redis, "GET", slice_text(import->name));
    (void)target_expect(target, "SELECT");
    (void)target_expect(target, "WATCH");
    (void)ctl_import_key_text(target_expect(target, "GET")->text, found);
    if (target->redis.state != CTL_REDIS_OPEN) return false;
    if (strcmp(found, target->marker) == 0) return true;
    /* A Redis server without the marker may have restarted instead of executing the last batch. */
    if (was_sent && strcmp(found, next) == 0 && (next[0] != 0 || target->is_cluster)) return false;
    if (!target->is_claiming && found[0] != 0 && strtoull(found, NULL, 10) != target->run) {
        ctl_import_fail(import, CTL_REFUSED, "ousted",
                        "another kvctl has begun to copy this source to the target");
    }
    target->has_lost_data = true;
    target_diverge(target, "the target was restarted or flushed, or its key %s was deleted",
                   import->name);
    return false;
}

/* Records the @error of command number @at, or of EXEC if that is past the end. */
static void reject(struct target *target, const struct target_batch *batch, uint64_t at,
                   struct slice error)
{
    char name[CTL_IMPORT_TEXT_SIZE] = "a transaction of";
    char key[CTL_IMPORT_TEXT_SIZE] = "kvctl";
    struct resp_reply command = {0};
    struct slice rest = buf_slice(&batch->commands);
    if (target->diverged[0] != 0) return;
    for (uint64_t i = 0; i <= at && rest.size > 0 && resp_read(&command, rest) == RESP_OK; i++) {
        rest = slice_of(rest.data + command.size, rest.size - command.size);
        if (i < at || command.count < 3) continue;
        (void)ctl_import_key_text(command.nodes[1].text, name);
        (void)ctl_import_key_text(command.nodes[2].text, key);
    }
    resp_reply_close(&command);
    target_diverge(target, "the target rejects %s %s: %.*s", name, key, (int)error.size,
                   (const char *)error.data);
}

/* Returns false if the marker has changed meanwhile, or the connection has failed. */
static bool send_batch(struct target *target, const struct target_batch *batch)
{
    struct ctl_redis *redis = &target->redis;
    /* If MULTI were rejected in the same pipeline, the commands would be executed one by one. */
    ctl_redis_put(redis, "MULTI", (struct slice){0});
    (void)target_expect(target, "MULTI");
    buf_append(&redis->out, batch->commands.data, batch->commands.size);
    ctl_redis_put(redis, "EXEC", (struct slice){0});
    const struct resp_node *reply = NULL;
    for (uint64_t i = 0; i <= batch->count; i++) {
        reply = ctl_redis_read(redis);
        if (reply->kind == RESP_ERROR && !target_is_unavailable(target, reply))
            reject(target, batch, i, reply->text);
    }
    /* Nothing was executed. A new copy has smaller transactions, but would not help against other errors. */
    if (target->diverged[0] != 0 && strstr(target->diverged, "TOOBIG") == NULL)
        ctl_import_fail(target->import, CTL_REFUSED, "target",
                        "%s; fix that and run the command again", target->diverged);
    if (reply->kind != RESP_ARRAY) return false;
    const struct resp_node *result = reply + 1;
    for (uint64_t i = 0; i < reply->count; i++, result += result->span) {
        if (result->kind == RESP_ERROR) reject(target, batch, i, result->text);
    }
    return true;
}

static void execute(struct target *target, struct target_batch *batch,
                    const struct target_checkpoint *checkpoint)
{
    const struct ctl_import *import = target->import;
    char next[CTL_IMPORT_TEXT_SIZE] = "";
    struct buf *out = append(batch, ctl_import_state_database(import));
    if (checkpoint != NULL) {
        (void)snprintf(next, sizeof next,
                       "%" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRId64 " %" PRIu64,
                       target->run, ++target->batch_number, checkpoint->index, checkpoint->time_ms,
                       checkpoint->offset_ms, checkpoint->state_hash);
        resp_put_command(
            out, TARGET_ARGS(slice_text("SET"), slice_text(import->name), slice_text(next)));
    } else {
        resp_put_command(out, TARGET_ARGS(slice_text("DEL"), slice_text(import->name)));
    }
    int64_t since_ms = 0;
    for (bool was_sent = false; target_is_ok(target);) {
        const bool is_due = watch_marker(target, next, was_sent);
        was_sent |= is_due;
        if (is_due && send_batch(target, batch)) break;
        if (!target_retry(target, &since_ms) && !is_due) break;
    }
    memcpy(target->marker, next, sizeof next);
    clear(batch);
}

void target_commit(struct target *target, const struct target_checkpoint *checkpoint)
{
    if (target->staging.count > 0) execute(target, &target->staging, &no_checkpoint);
    execute(target, &target->batch, checkpoint);
    target->staged_count = 0;
    target->has_flush = false;
}

/* The previous owner may still be committing, so it is fenced off before its checkpoint is trusted. */
bool target_claim(struct target *target, struct target_checkpoint *checkpoint)
{
    target->is_claiming = true;
    while (read_marker(target, checkpoint)) {
        target_commit(target, checkpoint);
        if (!target->has_lost_data) break;
    }
    target->is_claiming = false;
    return target->marker[0] != 0;
}

void target_commit_if_full(struct target *target)
{
    if (is_full(&target->batch) || target->staged_count > 0) target_commit(target, &no_checkpoint);
}

/* ---- commands -------------------------------------------------------------------------------- */

bool target_use(struct target *target, uint64_t database)
{
    if (database >= target->database_count) {
        ctl_import_fail(target->import, CTL_REFUSED, "target",
                        "the target has no database %" PRIu64
                        "; raise its option databases, or select one database with --source-db",
                        database);
    }
    target->database = database;
    return target_is_ok(target);
}

struct buf *target_begin_command(struct target *target, uint64_t count)
{
    struct target_batch *batch = target->is_staging ? &target->staging : &target->batch;
    if (target->is_staging && is_full(batch)) execute(target, batch, &no_checkpoint);
    if (batch->count > ATOMIC_COUNT_MAX || batch->commands.size > ATOMIC_SIZE_MAX) {
        target_diverge(target, "a change is too large for one transaction on the target");
        clear(batch);
    }
    struct buf *out = append(batch, target->database);
    resp_put_array(out, count);
    return out;
}

void target_add(struct target *target, const struct slice *args, uint32_t count)
{
    struct buf *out = target_begin_command(target, count);
    for (uint32_t i = 0; i < count; i++) resp_put_bulk(out, args[i]);
}

void target_add_expiry(struct target *target, struct slice key, uint64_t expiry_ms)
{
    struct buf *out = target_begin_command(target, expiry_ms != 0 ? 3 : 2);
    resp_put_text(out, expiry_ms != 0 ? "PEXPIREAT" : "PERSIST");
    resp_put_bulk(out, key);
    if (expiry_ms != 0) resp_put_decimal(out, expiry_ms);
}

void target_add_element(struct target *target, struct slice key, enum key_type type,
                        const struct element *element)
{
    char text[SCORE_TEXT_SIZE];
    const struct type *traits = &type_table[type];
    struct slice args[5] = {slice_text(traits->add_command), key};
    uint32_t count = 2;
    if (traits->has_score) args[count++] = slice_of(text, score_text(element->score, text));
    if (traits->has_name) args[count++] = element->name;
    if (traits->has_value) args[count++] = element->value;
    target_add(target, args, count);
    if (element->expiry_ms == 0) return;
    if (target->version < RDB_VERSION_7_4) target_reject_field_ttls(target, key);
    (void)ctl_digits(element->expiry_ms, text);
    target_add(target, TARGET_ARGS(slice_text("HPEXPIREAT"), key, slice_text(text),
                                   slice_text("FIELDS"), slice_text("1"), element->name));
}

/* SWAPDB would move the marker to another database. */
void target_begin_flush(struct target *target)
{
    if (target->has_flush || !target_use(target, ctl_import_state_database(target->import))) return;
    target->has_flush = true;
    target_add(target, TARGET_ARGS(slice_text("DEL"), slice_text(target->import->name)));
}

/* In a split database, RENAME would copy the value to another slot. */
void target_stage(struct target *target, struct slice key)
{
    struct ctl_import *import = target->import;
    ctl_import_name_partial(import, target->staged_count++,
                            target->is_cluster ? slot_of_key(key) : SLOT_COUNT);
    target->is_staging = !target->has_flush;
    target_add(target, TARGET_ARGS(slice_text("DEL"), slice_text(import->partial)));
}

/* An extra field lets RENAME succeed even if all fields of a hash have expired. */
void target_publish(struct target *target, const struct rdb_entry *entry, enum key_type type)
{
    const struct slice partial = slice_text(target->import->partial);
    const struct slice field = slice_text(target->sentinel);
    target->is_staging = false;
    if (type == KEY_HASH)
        target_add(target, TARGET_ARGS(slice_text("HSET"), partial, field, slice_text("")));
    target_add(target, TARGET_ARGS(slice_text("RENAME"), partial, entry->key));
    if (type == KEY_HASH) target_add(target, TARGET_ARGS(slice_text("HDEL"), entry->key, field));
    if (entry->expiry_ms != 0) target_add_expiry(target, entry->key, entry->expiry_ms);
}
