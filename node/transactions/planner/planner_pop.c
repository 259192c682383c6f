/* planner_pop.c - pops and stream reads across shards. See planner.h.
 *
 * A command that finds nothing joins the wait queues of the coordinator's shard, and only then releases its locks. The
 * participants have noted it by that time, so no wakeup is lost. */
#include "node/commands/data/cmd_pop.h"
#include "node/commands/manual.h"
#include "node/engine/notices.h"
#include "node/transactions/planner/planner_inner.h"
#include "node/transactions/twopc/operation_run.h"
#include "storage/format/stream.h"

static bool may_block(const struct planner *planner)
{
    return blocking_is_pop(planner->part->command) && planner_is_outermost(planner);
}

static void call_and_note_waiter(struct planner *planner, uint64_t shard, bool waits)
{
    /* check_streams() has sent the `keymiss` of a first lookup. */
    const uint8_t probe = planner->part->command->plan == PLAN_XREAD ? OPERATION_PROBE : 0;
    planner_send(planner, shard,
                 (struct operation){.flags = (uint8_t)(probe | (waits ? OPERATION_WAITS : 0)),
                                    .database = planner->part->selected});
}

static struct blocking_request request_of(const struct planner *planner, enum key_type type)
{
    return (struct blocking_request){.type = type,
                                     .keys = planner->part->args + planner->keys[0].at,
                                     .key_count = planner->key_count};
}

/* Ends the job, unless the command has timed out. */
static void block(const struct planner *planner, const struct blocking_request *request)
{
    struct eval waiter = *planner->job;
    if (waiter.command->kind == COMMAND_KV_ONCE) waiter.whole = planner->job;
    blocking_wait(&waiter, request);
}

/* Like planner_take(). But a client that is already blocked stays so if a key gets another type. */
static bool take_or_keep_waiting(struct planner *planner, uint64_t shard, struct slice *reply)
{
    struct eval *part = planner->part;
    if (planner_take(planner, shard, reply)) return true;
    if (!blocking_is_queued(part) || (part->command->flags & CMD_DELIVERS) != 0 ||
        !slice_equal(*reply, slice_text("-" EVAL_WRONGTYPE_TEXT "\r\n")))
        return false;
    part->out->size = planner->begin;
    *reply = slice_text(part->protocol == 3 ? "_\r\n" : "*-1\r\n");
    return true;
}

/* True if the command fails before it looks at a key. It has been run then. */
static bool is_malformed(struct planner *planner, bool blocks)
{
    if (planner->key_count > 0 && (!blocks || planner->key_count <= BLOCKING_KEYS_MAX))
        return false;
    planner_forward(planner, planner->job->shard->id);
    return true;
}

/* ---- lists and sorted sets ------------------------------------------------------------------- */

void planner_pop(struct planner *planner)
{
    struct eval *part = planner->part;
    const bool is_counted = part->command->key_count_arg != 0;
    struct slice reply = {0};
    if (is_malformed(planner, blocking_is_pop(part->command))) return;
    const uint32_t first = planner->keys[0].at;
    const uint32_t end = first + planner->key_count;
    for (uint32_t i = 0; i < planner->key_count; i++) {
        planner_add_args(planner, part->args, first - is_counted);
        if (is_counted) planner_add_text(planner, "1");
        planner_add_args(planner, part->args + first + i, 1);
        planner_add_args(planner, part->args + end, part->count - end);
        call_and_note_waiter(planner, planner->keys[i].shard, may_block(planner));
        if (!take_or_keep_waiting(planner, planner->keys[i].shard, &reply)) return;
        if (planner_is_null(reply)) continue;
        planner_reply(planner, reply);
        return;
    }
    if (may_block(planner)) {
        struct blocking_request request = request_of(
            planner, strcmp(part->command->group, "sorted-set") == 0 ? KEY_ZSET : KEY_LIST);
        if (!cmd_pop_read_timeout(part, is_counted ? 1 : end, &request.timeout_ms)) return;
        block(planner, &request);
    }
    planner_reply(planner, reply);
}

/* The push comes first, because only the push can fail. */
static void move_element(struct planner *planner, struct slice bulk, bool from_left, bool to_left)
{
    const struct eval *part = planner->part;
    struct reader reader = reader_of(bulk);
    const struct slice push[] = {slice_text(to_left ? "lpush" : "rpush"), part->args[2],
                                 reply_read_string(&reader, RESP_BULK)};
    struct slice reply;
    planner->coordinator.removes = true;
    planner_add_args(planner, push, sizeof push / sizeof push[0]);
    planner_call(planner, planner->keys[1].shard);
    if (planner->keys[0].shard == planner->coordinator.local) planner_finish_early(planner);
    if (!planner_take(planner, planner->keys[1].shard, &reply)) return;
    planner_add_text(planner, from_left ? "lpop" : "rpop");
    planner_add_args(planner, part->args + 1, 1);
    planner_call(planner, planner->keys[0].shard);
    if (planner_take(planner, planner->keys[0].shard, &reply)) planner_reply(planner, reply);
}

void planner_lmove(struct planner *planner)
{
    struct eval *part = planner->part;
    const bool has_ends = part->count >= 5;
    const bool from_left = has_ends && slice_equal_fold(part->args[3], "left");
    const struct slice peek[] = {slice_text("lindex"), part->args[1],
                                 slice_text(from_left ? "0" : "-1")};
    struct blocking_request request = {.type = KEY_LIST, .keys = part->args + 1, .key_count = 1};
    struct slice reply;
    if (has_ends && (!manual_lists("left right", part->args[3]) ||
                     !manual_lists("left right", part->args[4]))) {
        eval_syntax_error(part);
        return;
    }
    if (blocking_is_pop(part->command) &&
        !cmd_pop_read_timeout(part, part->count - 1, &request.timeout_ms))
        return;
    planner_add_args(planner, peek, sizeof peek / sizeof peek[0]);
    call_and_note_waiter(planner, planner->keys[0].shard, may_block(planner));
    if (!planner_take(planner, planner->keys[0].shard, &reply)) return;
    part->hits = part->misses = 0;
    if (planner_is_null(reply) && may_block(planner)) {
        block(planner, &request);
        resp_put_null_array(part->out, part->protocol);
    } else if (planner_is_null(reply)) {
        planner_reply(planner, reply);
    } else if (planner->keys[0].shard == planner->keys[1].shard) {
        planner_forward(planner, planner->keys[0].shard);
    } else {
        move_element(planner, reply, from_left,
                     !has_ends || slice_equal_fold(part->args[4], "left"));
    }
}

/* ---- streams --------------------------------------------------------------------------------- */

/* Returns whether there is a BLOCK option. The shards report any invalid option. */
static bool read_options(const struct planner *planner, struct blocking_request *request)
{
    const struct slice *args = planner->part->args;
    int64_t timeout_ms = -1;
    int64_t idle_ms = 0;
    for (uint32_t at = 1; at + 2 < planner->keys[0].at; at++) {
        if (slice_equal_fold(args[at], "group")) {
            request->group = &args[at + 1];
            at += 2;
        } else if (slice_equal_fold(args[at], "claim") && slice_int64(args[at + 1], &idle_ms)) {
            request->claim = 1 +
                             (uint64_t)idle_ms; /* The poll of other shards finds idle entries. */
        } else if (slice_equal_fold(args[at], "block") && !slice_int64(args[++at], &timeout_ms)) {
            return false;
        }
    }
    request->timeout_ms = (uint64_t)timeout_ms;
    return timeout_ms >= 0;
}

static struct slice id_of(const struct planner *planner, uint32_t i)
{
    return planner->part->args[planner->keys[i].at + planner->key_count];
}

static bool is_last_id(struct slice id)
{
    return slice_equal(id, slice_text("$"));
}

static void add_stream(struct planner *planner, uint32_t i, struct slice id)
{
    planner_add_args(planner, planner->part->args, planner->keys[0].at);
    planner_add_args(planner, planner->part->args + planner->keys[i].at, 1);
    planner_add_args(planner, &id, 1);
}

static void request_start(struct planner *planner, uint32_t i)
{
    add_stream(planner, i, id_of(planner, i));
    planner_send(
        planner, planner->keys[i].shard,
        (struct operation){.kind = OPERATION_STREAM_START, .database = planner->part->selected});
}

/* Finds any error before a group is changed, and puts the start ids into planner.data. Ids that the command keeps
 * while it blocks must not come from a deposed leader. False after an error reply. */
static bool check_streams(struct planner *planner, bool keeps_ids)
{
    const uint64_t confirming = keeps_ids ? planner->shards & ~TWOPC_BIT(planner->job->shard->id)
                                          : 0;
    /* No key after the first error may send `keymiss`. */
    const bool is_serial = notices_are_enabled(planner->part, EVENT_KEYMISS);
    struct slice reply;
    for (uint32_t i = 0; i < planner->key_count && !is_serial; i++) request_start(planner, i);
    for (uint32_t i = 0; i < planner->key_count; i++) {
        if (is_serial) request_start(planner, i);
        if (!planner_take(planner, planner->keys[i].shard, &reply)) return false;
        struct reader reader = reader_of(reply);
        const struct slice id = reply_read_string(&reader, RESP_BULK);
        if (id.size != STREAM_ID_SIZE) operation_give_up(planner->job, planner->keys[i].shard);
        buf_append(&planner->data, id.data, id.size);
    }
    TWOPC_EACH(shard, confirming)
        planner_send(planner, shard, (struct operation){.kind = OPERATION_CONFIRM});
    TWOPC_EACH(shard, confirming) (void)planner_receive(planner, shard); /* It is always OK. */
    planner->part->hits = planner->part->misses = 0;
    return true;
}

/* False if no stream has entries. Otherwise the part has its reply. */
static bool read_streams(struct planner *planner, struct slice marks, bool waits)
{
    const struct eval *part = planner->part;
    char text[STREAM_ID_TEXT_SIZE];
    struct slice reply;
    uint32_t count = 0;
    for (uint32_t i = 0; i < planner->key_count; i++) {
        const bool is_marked = marks.size > 0 && is_last_id(id_of(planner, i));
        add_stream(planner, i,
                   is_marked ? stream_id_text(
                                   stream_id_at(marks.data + (uint64_t)i * STREAM_ID_SIZE), text)
                             : id_of(planner, i));
        call_and_note_waiter(planner, planner->keys[i].shard, waits);
    }
    for (uint32_t i = 0; i < planner->key_count; i++) {
        if (!take_or_keep_waiting(planner, planner->keys[i].shard, &reply)) return true;
        struct reader reader = reader_of(reply);
        if (reply_read_number(&reader, part->protocol == 3 ? RESP_MAP : RESP_ARRAY) != 1) continue;
        planner_check_reply_size(planner, planner->items.size + reply.size);
        buf_append(&planner->items, reader.at, (uint64_t)(reader.end - reader.at));
        count++;
    }
    if (count == 0) return false;
    if (part->protocol == 3) resp_put_map(part->out, count, part->protocol);
    if (part->protocol != 3) resp_put_array(part->out, count);
    planner_reply_items(planner);
    return true;
}

void planner_xread(struct planner *planner)
{
    struct eval *part = planner->part;
    bool needs_marks = false;
    if (is_malformed(planner, false)) return;
    struct blocking_request request = request_of(planner, KEY_STREAM);
    const bool waits = read_options(planner, &request) && may_block(planner);
    if (is_malformed(planner, waits)) return;
    if (waits && blocking_marks(part).size == (uint64_t)planner->key_count * STREAM_ID_SIZE)
        request.marks = blocking_marks(part);
    for (uint32_t i = 0; i < planner->key_count && waits && request.marks.size == 0; i++)
        needs_marks |= is_last_id(id_of(planner, i));
    const bool checks = request.group != NULL || needs_marks ||
                        notices_are_enabled(part, EVENT_KEYMISS);
    if (checks && !check_streams(planner, needs_marks)) return;
    if (needs_marks) request.marks = buf_slice(&planner->data);
    if (read_streams(planner, request.marks, waits)) return;
    if (waits && part->wrote && !blocking_is_queued(part) &&
        planner->job->command == part->command) {
        planner->blocking = request; /* A new consumer must exist while its client is blocked. */
    } else if (waits) {
        block(planner, &request);
    }
    resp_put_null_array(part->out, part->protocol);
}
