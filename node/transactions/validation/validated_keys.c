#include "node/transactions/validation/validated_keys.h"

#include "node/commands/cmd_parts.h"
#include "node/commands/command.h"
#include "node/commands/getkeys.h"
#include "node/engine/locks/lock_manager.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/engine/slots/ownership_guard.h"
#include "node/engine/view.h"
#include "node/metrics/commandstats.h"
#include "node/runtime/reply_scan.h"
#include "node/transactions/eval_nested.h"
#include "node/transactions/validation/floor.h"
#include "storage/store_past.h"

#define PARTS_AT 3u
#define OPTIONS_SIZE 5u
#define RESULT_HEADER_SIZE 20u

struct request {
    struct eval *eval;
    struct floor floor;
    uint8_t flags;
    uint32_t size_max;
    struct cmd_parts parts;
    enum floor_verdict verdict;
    uint64_t value_size; /* As stored, of the strings that MGET returns. */
};

/* ---- encoding -------------------------------------------------------------------------------- */

void validated_keys_put_options(uint8_t flags, uint32_t size_max, struct buf *out)
{
    uint8_t bytes[OPTIONS_SIZE] = {flags};
    put_u32(bytes + 1, size_max);
    resp_put_bulk(out, slice_of(bytes, sizeof bytes));
}

bool validated_keys_next(struct reader *results, struct validated_keys_result *result)
{
    uint64_t size = 0;
    result->hits = reader_u32(results);
    result->misses = reader_u32(results);
    result->work_ns = reader_u64(results);
    result->reply = reader_sized(results);
    return !results->bad && result->reply.size > 0 &&
           reply_scan(&(struct reply_scan){0}, result->reply, &size) == RESP_OK &&
           size == result->reply.size;
}

static bool parse(struct eval *eval, struct request *request)
{
    const struct slice options = eval->args[2];
    const struct command *command = NULL;
    struct cmd_part part;
    if (options.size != OPTIONS_SIZE) return false;
    *request = (struct request){.eval = eval,
                                .flags = options.data[0],
                                .size_max = get_u32(options.data + 1),
                                .parts = {.first = PARTS_AT, .end = eval->count}};

    for (uint32_t at = PARTS_AT; at < eval->count;) {
        if (!cmd_parts_next(eval, &request->parts, &at, &part) || part.count == 0) return false;
        command = command_find_again(part.args[0], command);
        if (command == NULL || !command_arity_fits(command, part.count) ||
            command->kind != COMMAND_ORDINARY || (command->flags & CMD_READ) == 0 ||
            command->key_first == 0)
            return false;
    }
    return floor_decode(eval->args[1], &request->floor);
}

/* ---- validation ------------------------------------------------------------------------------ */

/* Transactions that follow each other can keep some key locked forever. Only the lock queues are fair then. A single
 * stalled transaction is awaited here, where the read holds nothing. */
static bool should_stop_waiting(const struct request *request, struct slice key)
{
    struct eval *eval = request->eval;
    struct head_restart *restart = distributed_restart_of(eval->session);
    if (restart->locked_ms == 0) {
        restart->scan_revision = store_newest_revision(eval->shard->store);
        return false;
    }
    if (eval->core->now_ms - restart->locked_ms < DISTRIBUTED_LONG_WAIT_MS) return false;
    if ((request->flags & VALIDATED_KEYS_PIPELINE) != 0) return true;
    const struct lock_request earlier = {.scope = LOCK_ANY_KEY,
                                         .databases = 1u << eval->database,
                                         .revision = restart->scan_revision};
    return lock_check(eval->shard, &earlier) == 0 &&
           (lock_check_read(eval, key) & LOCK_IN_DOUBT) == 0;
}

/* False if the request waits or is declined. The transaction of an intent may have been acknowledged. */
static bool is_readable(struct request *request, struct slice key)
{
    struct eval *eval = request->eval;
    const uint32_t holders = lock_check_read(eval, key);
    if ((holders & LOCK_BY_INTENT) != 0 && should_stop_waiting(request, key)) {
        request->verdict = FLOOR_DECLINED;
        return false;
    }
    if (ownership_admits_key(eval, key) && holders == 0) return true;
    if (holders != 0) lock_wait_to_read(eval, key, holders);
    eval_defer(eval, WAIT_LOCK);
    return false;
}

/* A value that cannot fit is not even fetched. */
static bool fits(struct request *request, const struct command *command, struct slice key)
{
    const struct eval *eval = request->eval;
    if (command->plan != PLAN_MGET) return true;
    const struct keydir_entry *entry = view_entry(eval->shard, eval_space(eval, key), key);
    if (entry != NULL) request->value_size += keydir_info(entry).value_size;
    return request->value_size <= request->size_max;
}

static void validate(struct request *request)
{
    struct eval *eval = request->eval;
    const struct command *command = NULL;
    struct cmd_part part;
    if (floor_is_obsolete(eval, &request->floor)) request->verdict = FLOOR_CHANGED;

    for (uint32_t at = PARTS_AT; at < eval->count;) {
        CHECK(cmd_parts_next(eval, &request->parts, &at, &part));
        command = command_find_again(part.args[0], command);
        const struct getkeys_run keys = getkeys_fixed(command, part.count);
        for (uint32_t i = keys.first; i < keys.end; i += keys.step) {
            const struct slice key = part.args[i];
            /* The ordinary path reports an invalid key, and finds the owner of one that has moved. */
            if (key.size == 0 || key.size > KEY_SIZE_MAX || reserved_key(key) ||
                ownership_is_foreign(eval->shard, eval->database, key) ||
                !fits(request, command, key)) {
                request->verdict = FLOOR_DECLINED;
                return;
            }
            if (!is_readable(request, key)) return;
            if (floor_key_has_changed(eval, &request->floor, command, key))
                request->verdict = FLOOR_CHANGED;
        }
    }
}

/* ---- execution ------------------------------------------------------------------------------- */

/* Appends the result. The router counts it, since only it knows which attempt the client sees. */
static bool execute_part(struct eval *eval, const struct cmd_part *part, struct buf *results)
{
    const struct command *command = command_find_again(part->args[0], eval->part);
    const bool is_timed = eval->part != command || command->key_last != 1 ||
                          commandstats_times_part(eval->core, eval->session, command, part->args,
                                                  part->count);
    const struct commandstats_timer timer = commandstats_timer_start(eval->core, eval->session,
                                                                     is_timed);
    const uint64_t begin = results->size;
    (void)buf_extend(results, RESULT_HEADER_SIZE); /* The reply may move it. */
    const bool is_done = eval_nested(eval, part->args, part->count, results);

    uint8_t *header = results->data + begin;
    put_u32(header, eval->hits);
    /* The round may be repeated, and would send `keymiss` each time. */
    if (eval->misses > 0 && notices_are_enabled(eval, EVENT_KEYMISS)) eval->overflows = true;
    put_u32(header + 4, eval->misses);
    put_u64(header + 8, commandstats_timer_read(eval->core, eval->session, timer));
    put_u32(header + 16, (uint32_t)(results->size - begin - RESULT_HEADER_SIZE));
    eval->hits = eval->misses = 0;
    return is_done && !eval->overflows;
}

/* Declines commands that need a job or flow control. */
static void execute(struct request *request, struct buf *results)
{
    struct eval *eval = request->eval;
    struct eval_mark mark;
    struct cmd_part part;
    (void)buf_reserve(results, VALIDATED_KEYS_USUAL_SIZE);
    eval_mark_transaction(eval, &mark);
    for (uint32_t at = PARTS_AT; at < eval->count && results->size <= request->size_max;) {
        CHECK(cmd_parts_next(eval, &request->parts, &at, &part));
        if (!execute_part(eval, &part, results) && (eval->overflows || !eval_wants_more(eval)))
            break;
    }
    if (eval->waits || eval->overflows || eval->failure != EVAL_NO_FAILURE ||
        results->size > request->size_max) {
        eval_rollback(eval, &mark);
        request->verdict = FLOOR_DECLINED;
        results->size = 0;
    }
    eval->root = NULL;
}

void validated_keys_command(struct eval *eval)
{
    struct request request;
    struct buf results = {0};
    if (eval->shard->ownership == NULL || !parse(eval, &request)) {
        eval_error(eval, "ERR another node has sent a malformed read");
        return;
    }

    if (eval->session->head.task.is_long) {
        request.verdict = FLOOR_DECLINED;
    } else {
        validate(&request);
    }
    if (!eval->waits && request.verdict != FLOOR_DECLINED &&
        (request.flags & VALIDATED_KEYS_CHECK_ONLY) == 0)
        execute(&request, &results);
    if (!eval->waits) {
        floor_begin_reply(eval, request.verdict);
        resp_put_bulk(eval->out, buf_slice(&results));
    }
    buf_close(&results);
}
