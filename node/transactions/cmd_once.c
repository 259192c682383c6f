/* cmd_once.c - KV.ONCE: a command that may be sent again and again and is carried out once.
 *
 *   KV.ONCE client-id sequence command [argument ...]
 *
 * What the command answered is remembered under the client's id in a key of the server's own, in the same entry as what
 * it changed, hence on every node and through every change of leader. The same sequence again gets the same answer.
 * The newest ONCE_WINDOW answers of a client are kept, until nothing was heard of it for `once-retention`. A command
 * that comes again after that is executed again, unless the client's sequences are times (node/engine/once_timed.h).
 *
 * The record is in the shard of the command's first key, where a retry on its own looks for it. A transaction with
 * another coordinator calls that shard before and after the command:
 *
 *   RECORD_COMMAND first-key record-key sequence hash         true if the command must be executed, or else its answer
 *   RECORD_COMMAND first-key record-key sequence hash reply   true once the reply is remembered
 *
 *   value   u8 form (1)   u64 highest sequence that is forgotten, 0: none   entries, the lowest sequence first
 *   entry   u64 sequence   u32 hash of database and command   u32 size, the reply as RESP2 */
#include "node/transactions/cmd_once.h"

#include <inttypes.h>

#include "node/acl/login.h"
#include "node/commands/cmd_parts.h"
#include "node/commands/command.h"
#include "node/commands/getkeys.h"
#include "node/commands/within.h"
#include "node/engine/cluster_version.h"
#include "node/engine/eval_reserved.h"
#include "node/engine/once_timed.h"
#include "node/engine/shard.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/engine/slots/ownership_guard.h"
#include "node/transactions/eval_job.h"
#include "node/transactions/eval_nested.h"
#include "node/transactions/planner/planner.h"
#include "storage/base/hash.h"
#include "storage/base/limits.h"

#define RECORD_COMMAND "\r\nonce-record"
#define RECORD_PREFIX RESERVED_PREFIX "once:"
#define SLOT_0_KEY "{06S}" /* Stands for the first key of a command that has none. */
#define ONCE_FORM 1u
#define ONCE_WINDOW 8u
#define ONCE_USER_SIZE 12u /* of the hash of its name: a flush has to carry all these keys */
#define ONCE_ID_SIZE_MAX 128u
#define ONCE_REPLY_SIZE_MAX (16u * KIB)
#define ONCE_VALUE_SIZE_USUAL (4u * KIB) /* of more than that only the newest answer stays */

void cmd_once_record(struct eval *eval);

struct once_entry {
    uint64_t sequence;
    uint32_t hash;
    struct slice reply;
};

/* What is known of a client. */
struct once {
    uint64_t forgotten;
    uint32_t count;
    struct once_entry entries[ONCE_WINDOW];
    struct buf *bytes; /* of the replies */
};

/* One whole reply as RESP2 writes it, and nothing else: it goes out to clients as it is. */
static bool is_reply(struct slice reply)
{
    uint64_t size = 0;
    if (resp_skip(reply, &size) != RESP_OK || size != reply.size) return false;
    for (uint64_t at = 0; at < reply.size;) {
        int64_t bulk = 0;
        const uint8_t kind = reply.data[at];
        const uint8_t *end = memchr(reply.data + at, '\n', reply.size - at);
        if (memchr("+-:$*", kind, 5) == NULL) return false;
        const uint64_t line = (uint64_t)(end - reply.data) + 1 - at;
        const struct slice text = slice_of(reply.data + at + 1, line - 3);
        at += line;
        if (kind == '$' && slice_int64(text, &bulk) && bulk >= 0) at += (uint64_t)bulk + 2;
    }
    return true;
}

static bool read_record(struct once *once, struct slice value)
{
    buf_append(once->bytes, value.data, value.size);
    struct reader reader = reader_of(buf_slice(once->bytes));
    if (reader_u8(&reader) != ONCE_FORM) return false;
    once->forgotten = reader_u64(&reader);
    while (reader.at != reader.end && !reader.bad && once->count < ONCE_WINDOW) {
        struct once_entry *entry = &once->entries[once->count++];
        entry->sequence = reader_u64(&reader);
        entry->hash = reader_u32(&reader);
        entry->reply = reader_sized(&reader);
        const uint64_t before = once->count == 1 ? once->forgotten : entry[-1].sequence;
        if (reader.bad || entry->sequence <= before || !is_reply(entry->reply)) return false;
    }
    return !reader.bad && reader.at == reader.end;
}

static void write_record(const struct once *once, struct buf *value)
{
    buf_u8(value, ONCE_FORM);
    buf_u64(value, once->forgotten);
    for (uint32_t i = 0; i < once->count; i++) {
        buf_u64(value, once->entries[i].sequence);
        buf_u32(value, once->entries[i].hash);
        buf_sized(value, once->entries[i].reply);
    }
}

static void forget_first(struct once *once)
{
    once->forgotten = once->entries[0].sequence;
    once->count--;
    memmove(once->entries, once->entries + 1, once->count * sizeof once->entries[0]);
}

/* Puts @entry in its place; the lowest give way. */
static void remember(struct once *once, struct once_entry entry)
{
    uint64_t size = entry.reply.size;
    if (once->count == ONCE_WINDOW) forget_first(once);
    uint32_t at = once->count++;
    for (; at > 0 && once->entries[at - 1].sequence > entry.sequence; at--) {
        once->entries[at] = once->entries[at - 1];
    }
    once->entries[at] = entry;
    for (uint32_t i = 0; i < once->count; i++) size += once->entries[i].reply.size;
    while (once->count > 1 && size - entry.reply.size > ONCE_VALUE_SIZE_USUAL &&
           once->entries[0].sequence != entry.sequence) {
        size -= once->entries[0].reply.size;
        forget_first(once);
    }
}

static uint32_t hash_of(uint8_t database, const struct slice *args, uint32_t count)
{
    uint64_t hash = (uint64_t)database << 32 | count;
    for (uint32_t i = 0; i < count; i++) hash = hash64_seeded(args[i].data, args[i].size, hash);
    return (uint32_t)hash;
}

/* As RESP2 it was kept; RESP3 has another way to say nothing. */
static void put_reply(struct eval *eval, struct slice reply)
{
    uint64_t at = 0;
    while (at < reply.size) {
        const uint8_t *end = memchr(reply.data + at, '\n', reply.size - at);
        const uint64_t line = end == NULL ? reply.size - at : (uint64_t)(end - reply.data) + 1 - at;
        const struct slice text = slice_of(reply.data + at + 1, line > 2 ? line - 3 : 0);
        const uint8_t kind = reply.data[at];
        int64_t size = 0;
        uint64_t takes = line;
        if (kind == '$' && slice_int64(text, &size) && size >= 0) takes += (uint64_t)size + 2;
        if (takes > reply.size - at) takes = reply.size - at;
        if (kind == '$' && size < 0) {
            resp_put_null(eval->out, eval->protocol);
        } else if (kind == '*' && slice_int64(text, &size) && size < 0) {
            resp_put_null_array(eval->out, eval->protocol);
        } else {
            buf_append(eval->out, reply.data + at, takes);
        }
        at += takes;
    }
}

/* ---- the command ---------------------------------------------------------------------------------------- */

static bool arguments_fit(struct eval *eval, uint64_t *sequence)
{
    char text[192];
    int64_t number = 0;
    const struct slice id = eval->args[1];
    if (id.size == 0 || id.size > ONCE_ID_SIZE_MAX) {
        return eval_error(eval, "ERR a client id must be 1 to 128 bytes long");
    }
    if (!slice_int64(eval->args[2], &number) || number < 1) {
        return eval_error(eval, "ERR a sequence must be a positive integer");
    }
    *sequence = (uint64_t)number;
    const struct command *command = command_find(eval->args[3]);
    const char *unfit = cmd_parts_unfit(command, eval->args + 3, eval->count - 3, text,
                                        sizeof text);
    if (unfit != NULL) return eval_error(eval, unfit);
    if ((command->flags & CMD_SCANS) != 0 || command->kind == COMMAND_KV_ONCE) {
        return eval_errorf(eval, "ERR '%s' is not allowed inside of KV.ONCE", command->name);
    }
    return true;
}

/* True: it is answered, nothing is to be carried out. */
static bool is_answered(struct eval *eval, const struct once *once, uint64_t sequence,
                        uint32_t hash)
{
    uint32_t at = 0;
    while (at < once->count && once->entries[at].sequence != sequence) at++;
    if (at < once->count) {
        if (once->entries[at].hash == hash) {
            put_reply(eval, once->entries[at].reply);
        } else {
            eval_error(eval,
                       "ONCE this sequence was used for another command: nothing was executed");
        }
        return true;
    }
    const bool is_old = sequence <= once->forgotten ||
                        (once->count == ONCE_WINDOW && sequence < once->entries[0].sequence);
    if (!is_old) return false;
    eval_errorf(eval,
                "ONCE sequence %" PRIu64
                " is older than the %u that are retained for this client: nothing was executed now",
                sequence, ONCE_WINDOW);
    return true;
}

/* What a client's record could not be made of; nothing was changed. */
static void refuse(struct eval *eval, bool is_long)
{
    eval_error(eval, is_long ? "TOOBIG the reply is too long for KV.ONCE to store (16384 bytes, 32 "
                               "levels): nothing was executed"
                             : "OOM KV.ONCE stores too many replies for other clients: nothing was "
                               "executed, see once-retention");
}

static bool is_timed(struct slice key)
{
    const uint64_t id_offset = sizeof RECORD_PREFIX - 1;
    return once_timed_is(slice_of(key.data + id_offset, key.size - id_offset));
}

/* False as for eval_value(). */
static bool load(struct eval *eval, struct slice key, struct once *once)
{
    struct slice stored;
    struct item item = eval_find(eval, key);
    if (!item.exists) return true;
    if (!eval_value(eval, &item, &stored)) return false;
    return read_record(once, stored) ||
           eval_error(eval, "ERR the stored record of this client has an unexpected format: "
                            "nothing was executed");
}

/* Adds @entry to the record, whose new @value it encodes. False if there is no room. */
static bool store(struct eval *eval, struct slice key, struct once *once, struct once_entry entry,
                  struct buf *value)
{
    const struct item item = eval_find(eval, key); /* The command may have been a flush. */
    remember(once, entry);
    write_record(once, value);
    if (!eval_reserved_room(eval, !item.exists, value->size)) return false;
    const uint64_t expiry_ms = is_timed(key)
                                   ? once_timed_expiry_ms(eval,
                                                          once->entries[once->count - 1].sequence)
                                   : eval->now.log_ms + eval->shard->config->once_retention_ms;
    eval_put(eval, key, buf_slice(value), expiry_ms, &item);
    return true;
}

/* ---- a record in another shard -------------------------------------------------------------------------- */

/* Sends the reply of @entry too, if it has one. Returns as planner_call_owner(). */
static bool call_owner(struct eval *eval, struct slice first_key, struct slice key,
                       const struct once_entry *entry)
{
    uint8_t sequence[sizeof entry->sequence];
    uint8_t hash[sizeof entry->hash];
    put_u64(sequence, entry->sequence);
    put_u32(hash, entry->hash);
    const struct slice args[] = {
        slice_text(RECORD_COMMAND),  first_key,   key, slice_of(sequence, sizeof sequence),
        slice_of(hash, sizeof hash), entry->reply};
    return planner_call_owner(eval, first_key, args, entry->reply.size > 0 ? 6 : 5);
}

static bool store_in_owner(struct eval *eval, struct slice first_key, struct slice key,
                           const struct once_entry *entry)
{
    const uint64_t begin = eval->out->size;
    if (call_owner(eval, first_key, key, entry)) return true;
    eval->out->size = begin; /* The record was readable a moment ago, so it lacks room. */
    return false;
}

static bool is_record_call(const struct eval *eval)
{
    return eval->count <= 6 && eval_key_can_exist(eval->args[1]) && !reserved_key(eval->args[1]) &&
           eval_key_can_exist(eval->args[2]) &&
           slice_has_prefix(eval->args[2], slice_of(RECORD_PREFIX, sizeof RECORD_PREFIX - 1)) &&
           eval->args[3].size == sizeof(uint64_t) && eval->args[4].size == sizeof(uint32_t) &&
           (eval->count == 5 ||
            (eval->args[5].size <= ONCE_REPLY_SIZE_MAX && is_reply(eval->args[5])));
}

/* False after a reply, or if it waits. */
static bool serve_record(struct eval *eval, struct once *once, struct buf *value)
{
    const struct slice key = eval->args[2];
    struct once_entry entry = {.sequence = get_u64(eval->args[3].data),
                               .hash = get_u32(eval->args[4].data)};
    /* The lock keeps the slot in this shard, even if the command does not use its first key. */
    if (!ownership_admits_key(eval, eval->args[1])) return false;
    (void)eval_peek(eval, eval->args[1]);
    if (!load(eval, key, once) || is_answered(eval, once, entry.sequence, entry.hash)) return false;
    if (eval->count == 5) return !is_timed(key) || once_timed_admits(eval, entry.sequence);
    entry.reply = eval->args[5];
    if (store(eval, key, once, entry, value)) return true;
    refuse(eval, false);
    return false;
}

void cmd_once_record(struct eval *eval)
{
    struct buf bytes = {0};
    struct buf value = {0};
    if (eval->session->kind != SESSION_PARTICIPANT || !is_record_call(eval)) {
        eval_syntax_error(eval);
        return;
    }
    if (serve_record(eval, &(struct once){.bytes = &bytes}, &value)) buf_text(eval->out, "#t\r\n");
    buf_close(&bytes);
    buf_close(&value);
}

/* ---- execution ------------------------------------------------------------------------------------------ */

/* False after a reply, or if it waits. */
static bool admits(struct eval *eval, struct slice foreign_key, struct slice key,
                   const struct once_entry *entry)
{
    if (foreign_key.size > 0) return call_owner(eval, foreign_key, key, entry);
    if (!is_timed(key)) return true;
    if (!once_timed_admits(eval, entry->sequence)) return false;
    /* The eviction scans the keydir, so it must not pause. */
    if (eval->write_set == NULL && !eval_find(eval, key).exists) once_timed_evict(eval);
    return true;
}

/* The command, and what is remembered of it. @foreign_key is empty if the record is in this shard. */
static void carry_out(struct eval *eval, struct slice foreign_key, struct slice key,
                      struct once *once, struct once_entry *entry, struct buf *reply)
{
    struct eval_mark mark;
    struct buf local = {0};
    const int protocol = eval->protocol;
    eval_mark_transaction(eval, &mark);
    if (!admits(eval, foreign_key, key, entry)) {
        if (eval->waits) eval_rollback(eval, &mark);
        return;
    }
    eval->protocol = 2;
    const bool ok = eval_nested(eval, eval->args + 3, eval->count - 3, reply);
    eval->protocol = protocol;
    /* That of a script may also be nested too deeply. */
    const bool is_long = reply->size > ONCE_REPLY_SIZE_MAX || (ok && !is_reply(buf_slice(reply)));
    struct buf *value = eval_job_buf(eval, &local);
    bool has_room = false;
    /* A retry may succeed, so such an error is not remembered. */
    const bool is_error = reply->size > 0 && reply->data[0] == '-';
    const bool has_failed = ok && (eval->failure == EVAL_BROKEN ||
                                   (eval->failure == EVAL_REJECTED && is_error));
    if (ok && !is_long && !has_failed) {
        entry->reply = buf_slice(reply);
        has_room = foreign_key.size > 0 ? store_in_owner(eval, foreign_key, key, entry)
                                        : store(eval, key, once, *entry, value);
    }
    if (has_room && !eval->overflows) {
        put_reply(eval, entry->reply);
    } else {
        const bool overflows = eval->overflows;
        eval_rollback(eval, &mark);
        if (overflows && !eval->waits) eval_overflow(eval);
        if (has_failed) eval_error_split(eval);
        if (!overflows && !eval->waits && !has_failed) refuse(eval, is_long);
    }
    eval_job_buf_close(eval, value);
}

/* Even with a @foreign_key, this shard may have the answer: release 0.5 kept that of a KV.TXN in the coordinator. */
static void run(struct eval *eval, struct slice foreign_key, struct slice key, struct once *once,
                uint64_t sequence)
{
    struct buf local = {0};
    if (!load(eval, key, once)) return;
    struct once_entry entry = {.sequence = sequence,
                               .hash = hash_of(eval->selected, eval->args + 3, eval->count - 3)};
    if (is_answered(eval, once, sequence, entry.hash)) return;
    const char *refusal = shard_refusal(eval->shard, command_find(eval->args[3])->flags);
    if (refusal != NULL) {
        eval_error(eval, refusal);
        return;
    }
    struct buf *reply = eval_job_buf(eval, &local);
    carry_out(eval, foreign_key, key, once, &entry, reply);
    eval_job_buf_close(eval, reply);
}

/* Returns a key of the slot to which the router sends this KV.ONCE on its own. */
static struct slice first_key_of(const struct eval *eval)
{
    struct within within;
    struct getkeys_part part;
    struct slice key = {0};
    within_init(&within, eval->command, eval->args, eval->count);
    for (const struct command *command;
         key.size == 0 && (command = within_next(&within, &part)) != NULL;)
        key = getkeys_first(command, part.args, part.count);
    if (within.keys.size > 0) key = ((const struct getkeys_key *)(void *)within.keys.data)->key;
    within_close(&within);
    return key.size > 0 ? key : slice_text(SLOT_0_KEY);
}

/* True if the router has chosen the shard by something else than this command's first key. */
static bool may_be_elsewhere(const struct eval *eval)
{
    return eval->whole != NULL || eval->session->head.slots.is_global;
}

/* Returns the command's first key if another shard than its transaction's coordinator must keep the record. */
static struct slice foreign_key_of(const struct eval *eval)
{
    if (!may_be_elsewhere(eval) || !planner_is_active(eval) ||
        !cluster_version_has(eval->shard, WIRE_LEVEL_FINALIZE))
        return (struct slice){0};
    const struct slice key = first_key_of(eval);
    return eval_key_can_exist(key) && !reserved_key(key) &&
                   ownership_is_foreign(eval->shard, eval->database, key)
               ? key
               : (struct slice){0};
}

/* Only the records of the shard that owns the command's slot are complete. */
static NOINLINE bool is_owned(struct eval *eval, const struct slice *inner)
{
    const struct command *command = command_find(inner[0]);
    const bool looks_within = may_be_elsewhere(eval) &&
                              cluster_version_has(eval->shard, WIRE_LEVEL_FINALIZE);
    const struct slice key = looks_within ? first_key_of(eval)
                                          : getkeys_first(command, inner, eval->count - 3);
    /* An ordinary command without a key, such as FLUSHDB, has the slot of the empty key. */
    if (key.size == 0 && (command->kind != COMMAND_ORDINARY || eval->whole != NULL)) return true;
    if (eval->whole == NULL || !distributed_is_promoted(&eval->session->head) ||
        !ownership_is_foreign(eval->shard, eval->database, key))
        return ownership_admits_key(eval, key);
    if (!eval_key_can_exist(key) || reserved_key(key)) return true; /* No shard has it. */
    /* A participant of release 0.5 cannot keep the record. */
    return eval_error(eval, "ERR KV.ONCE inside a transaction needs a key in the same shard as the "
                            "transaction's first key until kvctl upgrade finalize has run: put "
                            "KV.ONCE around KV.TXN instead");
}

/* Such a command may be repeated anyway, and its user may have no right to put anything into the log. */
static bool needs_no_record(const struct eval *eval)
{
    const struct slice *inner = eval->args + 3;
    return !eval->session->is_unrestricted &&
           !cmd_kv_txn_may_write(command_find(inner[0]), inner, eval->count - 3);
}

static void put_id(const struct session *session, struct slice id, struct buf *out)
{
    struct password name;
    buf_append(out, id.data, id.size);
    if (session->login->name == NULL) return;

    /* Each user has ids of its own: longer ones than default can name. */
    for (uint64_t size = id.size; size < ONCE_ID_SIZE_MAX; size++) buf_u8(out, 0);
    buf_u8(out, (uint8_t)id.size);
    password_sha256(slice_text(session->login->name), &name);
    buf_append(out, name.hash, ONCE_USER_SIZE);
}

void cmd_kv_once(struct eval *eval)
{
    struct buf locals[2] = {0};
    uint64_t sequence = 0;
    if (eval_job_resume(eval) || !arguments_fit(eval, &sequence)) return;
    const struct slice *inner = eval->args + 3;
    if (needs_no_record(eval)) {
        struct eval_mark mark;
        eval_mark_transaction(eval, &mark);
        if (eval_nested(eval, inner, eval->count - 3, eval->out)) return;
        eval_rollback(eval, &mark);
        if (eval->overflows && !eval->waits) eval_overflow(eval);
        return;
    }
    const struct slice foreign_key = foreign_key_of(eval);
    if (foreign_key.size == 0 && eval->shard->ownership != NULL && !is_owned(eval, inner)) return;
    struct buf *key = eval_job_buf(eval, &locals[0]);
    struct once once = {.bytes = eval_job_buf(eval, &locals[1])};
    eval_reserved_key(key, "once:", slice_text(""));
    put_id(eval->session, eval->args[1], key);
    run(eval, foreign_key, buf_slice(key), &once, sequence);
    eval_job_buf_close(eval, once.bytes);
    eval_job_buf_close(eval, key);
}

/* ---- slot migration -------------------------------------------------------------------------- */

static void merge_entries(struct once *once, const struct once *other)
{
    while (once->count > 0 && once->entries[0].sequence <= other->forgotten) forget_first(once);
    if (once->forgotten < other->forgotten) once->forgotten = other->forgotten;
    for (uint32_t i = 0; i < other->count; i++) {
        const uint64_t sequence = other->entries[i].sequence;
        bool is_known = sequence <= once->forgotten;
        for (uint32_t at = 0; at < once->count; at++)
            is_known |= once->entries[at].sequence == sequence;
        if (is_known) continue;
        if (once->count == ONCE_WINDOW && sequence < once->entries[0].sequence) {
            once->forgotten = sequence;
        } else {
            remember(once, other->entries[i]);
        }
    }
}

static enum err put_merged(struct eval *eval, struct slice key, const struct once *once,
                           struct slice value, uint64_t expiry_ms)
{
    const uint64_t highest = once->count > 0 ? once->entries[once->count - 1].sequence
                                             : once->forgotten;
    if (is_timed(key)) {
        if (!once_timed_raise_floor(eval, 0))
            return ERR_CORRUPT; /* Creates or updates the floor. */
        once_timed_evict(eval);
        expiry_ms = once_timed_expiry_ms(eval, highest);
    }
    const struct item item = eval_find(eval, key);
    if (expiry_ms < item.expiry_ms) expiry_ms = item.expiry_ms;
    if (expiry_ms == item.expiry_ms && slice_equal(value, buf_slice(once->bytes))) return OK;
    if (!eval_reserved_room(eval, !item.exists, value.size))
        return is_timed(key) && once_timed_raise_floor(eval, highest) ? OK : ERR_TOO_BIG;
    eval_put(eval, key, value, expiry_ms, &item);
    return OK;
}

enum err cmd_once_merge(struct eval *eval, struct slice key, struct slice value, uint64_t expiry_ms)
{
    struct buf own_bytes = {0};
    struct buf other_bytes = {0};
    struct buf merged = {0};
    struct once once = {.bytes = &own_bytes};
    struct once other = {.bytes = &other_bytes};
    struct slice stored;
    struct item item = eval_find(eval, key);
    enum err err = ERR_CORRUPT;
    if (read_record(&other, value) &&
        (!item.exists || (eval_value(eval, &item, &stored) && read_record(&once, stored)))) {
        merge_entries(&once, &other);
        write_record(&once, &merged);
        err = put_merged(eval, key, &once, buf_slice(&merged), expiry_ms);
    }
    buf_close(&own_bytes);
    buf_close(&other_bytes);
    buf_close(&merged);
    return err;
}
