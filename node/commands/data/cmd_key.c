/* cmd_key.c - commands on keys as such: whether they exist, and their names. */

#include "node/commands/data/cmd_string.h"
#include "node/engine/databases.h"
#include "node/engine/eval.h"
#include "node/engine/pins.h"
#include "node/engine/shard.h"
#include "node/engine/slots/ownership.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/types/collection.h"
#include "node/types/json_key.h"
#include "node/types/string_form.h"
#include "storage/format/string_chunk.h"
#include "node/types/type.h"

void cmd_del(struct eval *eval)
{
    int64_t count = 0;
    uint64_t bytes = 0;
    for (uint32_t i = 1; i < eval->count; i++) bytes += EFFECT_HEADER_SIZE + 8 + eval->args[i].size;
    if (!eval_room(eval, eval->count - 1, bytes)) return;
    for (uint32_t i = 1; i < eval->count; i++) {
        const struct item item = eval_find(eval, eval->args[i]);
        if (!item.exists) continue;
        eval_delete(eval, eval->args[i], &item);
        count++;
    }
    resp_put_int(eval->out, count);
}

static void delete_if(struct eval *eval, const struct cmd_condition *condition)
{
    bool holds = false;
    struct item item = eval_find(eval, eval->args[1]);
    if (!cmd_condition_check(eval, &item, condition, &holds)) return;
    holds = holds && item.exists;
    if (holds) eval_delete(eval, eval->args[1], &item);
    resp_put_int(eval->out, holds ? 1 : 0);
}

void cmd_delex(struct eval *eval)
{
    struct cmd_condition condition = {0};
    if (eval->count != 2 && eval->count != 4) {
        eval_error(eval, "ERR wrong number of arguments for 'delex' command");
        return;
    }
    if (eval->count == 4) {
        condition.wanted = eval->args[3];
        if (!cmd_condition_named(&condition, eval->args[2])) {
            eval_error(eval, "ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE");
            return;
        }
        const struct item item = eval_peek(eval, eval->args[1]);
        eval_note_source(eval, eval->args[1], item.exists);
        if (!key_type_is_string(item.type)) {
            eval_error(eval, "ERR Key should be of string type if conditions are specified");
            return;
        }
        if (!cmd_condition_valid(eval, &condition)) return;
    }
    delete_if(eval, &condition);
}

void cmd_delifeq(struct eval *eval)
{
    delete_if(eval, &(struct cmd_condition){.kind = CMD_IF_EQ, .wanted = eval->args[2]});
}

void cmd_exists(struct eval *eval)
{
    int64_t count = 0;
    if (!eval_can_read(eval)) return;
    for (uint32_t i = 1; i < eval->count; i++) count += eval_find(eval, eval->args[i]).exists;
    resp_put_int(eval->out, count);
}

void cmd_type(struct eval *eval)
{
    const struct item item = eval_find(eval, eval->args[1]);
    resp_put_simple(eval->out, item.exists ? type_table[item.type].name : "none");
}

/* ---- under another name --------------------------------------------------------------------------------- */

#define SAME_TEXT "ERR source and destination objects are the same"

/* Where args[1] is to go. */
struct target {
    uint8_t database;
    struct slice key;
    bool replaces;                            /* a key that is there */
    enum metadata_event from_event, to_event; /* Without the first the source stays. */
};

enum transfer { TRANSFER_DONE, TRANSFER_NO_SOURCE, TRANSFER_TAKEN };

static void transfer_string(struct eval *eval, struct item *from, const struct item *to,
                            const struct target *target)
{
    struct slice value;
    const uint8_t own = eval->database;
    if (!eval_value(eval, from, &value)) task_abort(eval);
    eval->database = target->database;
    const bool is_put = eval_put_copy(eval, target->key, value, from->expiry_ms, to,
                                      target->to_event);
    eval->database = own;
    if (!is_put) task_abort(eval);
    if (target->from_event == EVENT_NONE) return;
    pins_move(eval, eval->args[1], from->expiry_ms, target->database, target->key);
    eval_delete_as(eval, eval->args[1], from, target->from_event);
}

static enum transfer transfer_json(struct eval *eval, uint64_t expiry_ms,
                                   const struct target *target)
{
    struct slice text;
    if (!json_key_get(eval, eval->args[1], &text)) return TRANSFER_NO_SOURCE;
    json_key_replace(eval, target->database, target->key, text, expiry_ms, target->to_event);
    if (target->from_event != EVENT_NONE) json_key_delete(eval, eval->args[1], target->from_event);
    return TRANSFER_DONE;
}

/* Subkeys belong to their database, and in a split one to their slot. A database may be split while an intent waits for
 * its outcome. */
static bool keeps_subkeys(const struct eval *eval, const struct target *target)
{
    if (target->database != eval->database) return false;
    if (eval->shard->ownership == NULL ||
        ownership_slot_of(eval->shard, eval->database, target->key) ==
            ownership_slot_of(eval->shard, eval->database, eval->args[1]))
        return true;
    return ownership_is_whole(eval->shard, eval->selected) &&
           !distributed_is_promoted(&eval->session->head);
}

static void transfer_collection(struct eval *eval, struct collection *from,
                                const struct target *target)
{
    const bool leaves = target->from_event != EVENT_NONE;
    /* No shard can have made a copy under such a name. */
    if (!eval_requires_valid_key(eval, target->key)) task_abort(eval);
    collection_event(from, target->from_event);
    if (leaves && keeps_subkeys(eval, target)) {
        collection_event(collection_rename(from, target->key), target->to_event);
        return;
    }
    /* The owner of a foreign target has made the copy (node/transactions/planner/planner_fetch.c). */
    if (!ownership_is_foreign(eval->shard, target->database, target->key))
        collection_event(collection_copy(from, target->database, target->key), target->to_event);
    if (leaves) collection_delete(from);
}

/* True if @from is a chunked string, and the target has no room for a copy of its chunks. */
static bool becomes_plain(struct eval *eval, const struct item *from, const struct target *target)
{
    struct metadata metadata;
    if (from->type != KEY_CHUNKED_STRING ||
        (target->from_event != EVENT_NONE && target->database == eval->database) ||
        ownership_is_foreign(eval->shard, target->database, target->key))
        return false;
    return from->has_value && string_chunk_metadata(from->value, &metadata) &&
           !string_form_copies_chunks(eval, &metadata, target->database);
}

static enum transfer transfer(struct eval *eval, const struct target *target)
{
    const uint8_t own = eval->database;
    /* The source last: looking up a key may add the delete of an expired one, and what a value borrows from moves. */
    eval->database = target->database;
    const struct item to = eval_find(eval, target->key);
    eval->database = own;
    struct item from = eval_find(eval, eval->args[1]);
    if (!from.exists) return TRANSFER_NO_SOURCE;
    if (to.exists && !target->replaces) return TRANSFER_TAKEN;
    if (target->database == own && slice_equal(target->key, eval->args[1])) return TRANSFER_DONE;
    if (from.type == KEY_STRING || becomes_plain(eval, &from, target)) {
        transfer_string(eval, &from, &to, target);
        return TRANSFER_DONE;
    }
    if (from.type == KEY_JSON) return transfer_json(eval, from.expiry_ms, target);
    struct collection *collection = collection_open(eval, eval->args[1], from.type);
    if (!collection_exists(collection)) return TRANSFER_NO_SOURCE; /* Its fields have expired. */
    transfer_collection(eval, collection, target);
    return TRANSFER_DONE;
}

static bool rename_key(struct eval *eval, bool replaces)
{
    const struct target target = {.database = eval->database,
                                  .key = eval->args[2],
                                  .replaces = replaces,
                                  .from_event = EVENT_RENAME_FROM,
                                  .to_event = EVENT_RENAME_TO};
    const enum transfer result = transfer(eval, &target);
    if (result == TRANSFER_NO_SOURCE) task_fail(eval, "ERR no such key");
    return result == TRANSFER_DONE;
}

void cmd_rename(struct eval *eval)
{
    (void)rename_key(eval, true);
    eval_ok(eval);
}

void cmd_renamenx(struct eval *eval)
{
    resp_put_int(eval->out, rename_key(eval, false));
}

void cmd_copy(struct eval *eval)
{
    struct target target = {
        .database = eval->database, .key = eval->args[2], .to_event = EVENT_COPY_TO};
    for (uint32_t at = 3; at < eval->count; at++) {
        if (slice_equal_fold(eval->args[at], "replace")) {
            target.replaces = true;
        } else if (slice_equal_fold(eval->args[at], "db") && at + 1 < eval->count) {
            if (!databases_read_target(eval, ++at, "Copying to another database", &target.database))
                return;
        } else {
            eval_syntax_error(eval);
            return;
        }
    }
    if (target.database == eval->database && slice_equal(eval->args[1], target.key))
        task_fail(eval, SAME_TEXT);
    const enum transfer result = transfer(eval, &target);
    eval_note_read(eval, eval->args[1], result != TRANSFER_NO_SOURCE);
    resp_put_int(eval->out, result == TRANSFER_DONE);
}

void cmd_move(struct eval *eval)
{
    struct target target = {
        .key = eval->args[1], .from_event = EVENT_MOVE_FROM, .to_event = EVENT_MOVE_TO};
    if (!databases_read_target(eval, 2, "MOVE", &target.database)) return;
    if (target.database == eval->database) task_fail(eval, SAME_TEXT);
    resp_put_int(eval->out, transfer(eval, &target) == TRANSFER_DONE);
}
