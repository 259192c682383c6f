#include "node/commands/prefetch.h"

#include "node/commands/access.h"
#include "node/commands/call.h"
#include "node/commands/cmd_parts.h"
#include "node/commands/command.h"
#include "node/commands/subcommand.h"
#include "node/commands/within.h"
#include "node/engine/session_head.h"
#include "node/engine/shard.h"
#include "node/replication/forwarding/poison.h"
#include "node/replication/forwarding/relay.h"
#include "node/runtime/context.h"
#include "storage/base/check.h"

#define SCAN_UNITS 6144
#define COMMANDS_MAX 1024u
#define QUEUED_ARGS_MAX 16384u /* A longer command is examined only as the head. */
/* A value may say where the next one is, so commands are examined again once their first reads have completed. */
#define REPEATS_MAX 3u
#define COMPLETE UINT64_MAX /* The cursor of a command that has been examined completely. */
#define ROUND_PARTS_AT 3u   /* In VALIDATED_KEYS_COMMAND. */

/* ---- one command ------------------------------------------------------------------------------ */

static bool may_run(struct prefetch_scan *scan, const struct command *command,
                    struct getkeys_part call)
{
    char text[192];
    struct core *core = scan->shard->core;
    uint64_t steps = 0;
    if (command == NULL || !command_arity_fits(command, call.count) ||
        subcommand_refusal(command, call.args, call.count, text, sizeof text) != NULL)
        return false;
    if ((command->flags & CMD_WRITE) != 0 && !shard_ready(scan->shard)) return false;
    if ((core->filters & FILTER_POISON) != 0 && poison_blocks(core, command, call.args, call.count))
        return false;
    /* A coordinator has checked what it sends, and the dispatcher the head command. */
    if (scan->session->is_unrestricted || scan->session->kind == SESSION_PARTICIPANT ||
        call.args == scan->session->parser.args)
        return true;

    const struct access_verdict verdict = access_check(
        core->catalog, scan->session->user, scan->database, command, call.args, call.count, &steps);
    if (scan->item >= scan->cursor) scan->units -= (int64_t)(steps / WORK_STEPS_PER_UNIT);
    return verdict.reason == DENIAL_NONE;
}

static void examine_simple(struct prefetch_scan *scan, const struct command *command,
                           struct getkeys_part call)
{
    if (may_run(scan, command, call)) prefetch_call(scan, command, call);
}

/* Both branches of KV.TXN are examined. */
static void examine_nested(struct prefetch_scan *scan, const struct command *command,
                           struct getkeys_part call)
{
    struct within within;
    struct getkeys_part part;
    if (command == NULL || (command->kind != COMMAND_KV_TXN && command->kind != COMMAND_KV_ONCE)) {
        examine_simple(scan, command, call);
        return;
    }
    if (!may_run(scan, command, call)) return;

    for (uint32_t at = 3; command->kind == COMMAND_KV_TXN && at + 1 < call.count;) {
        const enum kv_txn_target target = cmd_kv_txn_target(call.args[at]);
        const struct slice get[] = {slice_text("get"), call.args[at + 1]};
        if (target == KV_TXN_COUNT || scan->is_over) break;
        if (target == KV_TXN_VALUE)
            examine_simple(scan, command_find(get[0]), (struct getkeys_part){get, 2});
        at += cmd_kv_txn_arg_count(target);
    }
    within_init(&within, command, call.args, call.count);
    while (!scan->is_over && (command = within_next(&within, &part)) != NULL)
        examine_simple(scan, command, part);
    within_close(&within);
}

static bool has_parts(const struct command *command)
{
    return command->kind == COMMAND_TRANSACTION ||
           (traits_has(command, TRAIT_ROUND) && !traits_is_search(command));
}

static void examine_parts(struct prefetch_scan *scan, const struct command *whole,
                          struct getkeys_part call)
{
    struct eval eval = {.args = call.args, .count = call.count};
    struct cmd_parts parts = {.first = ROUND_PARTS_AT, .end = call.count};
    struct cmd_part part;
    struct buf packed = {0};
    struct resp_parser parser;
    const struct command *command = NULL;
    resp_parser_init(&parser);
    if (whole->kind == COMMAND_TRANSACTION && !cmd_parts_of_exec(&eval, &packed, &parser, &parts))
        parts.end = 0;

    for (uint32_t at = parts.first;
         at < parts.end && !scan->is_over && cmd_parts_next(&eval, &parts, &at, &part);) {
        if (part.selects) scan->database = part.database;
        /* The upper half of an item's number is the position of its part, so that parts are skipped at once. */
        scan->item = (uint64_t)at << 32;
        if (part.count == 0 || at < scan->cursor >> 32) continue;
        command = command_find_again(part.args[0], command);
        examine_nested(scan, command, (struct getkeys_part){part.args, part.count});
        if (--scan->units < 0) scan->is_over = true;
    }
    resp_parser_close(&parser);
    buf_close(&packed);
}

/* Continues at @cursor, and returns the next one. */
static uint64_t examine(struct prefetch_scan *scan, const struct command *command,
                        struct getkeys_part call, uint64_t cursor)
{
    if (cursor == COMPLETE || scan->is_over) return cursor;
    scan->item = 0;
    scan->cursor = cursor;
    if (command != NULL && has_parts(command)) {
        examine_parts(scan, command, call);
    } else {
        examine_nested(scan, command, call);
    }
    return scan->is_over ? scan->item : COMPLETE;
}

/* ---- the head command ------------------------------------------------------------------------- */

/* False if the handler requests all that can be predicted by itself. */
static bool reads_serially(const struct command *command)
{
    if (command == NULL || command->plan == PLAN_MGET) return false;
    return command->key_last != 1 || command->key_count_arg != 0 || command->reads.step != 0;
}

/* A script that makes the same call on two keys probably continues with the following declared ones. */
static void extrapolate(struct prefetch_scan *scan, const struct command *command,
                        struct slice *args, uint32_t count)
{
    uint32_t at = 0;
    if (command == NULL || command->key_last != 1 || count < 2) return;
    while (at < scan->script_key_count && !slice_equal(scan->script_keys[at], args[1])) at++;
    while (++at < scan->script_key_count) {
        args[1] = scan->script_keys[at];
        if (examine(scan, command, (struct getkeys_part){args, count}, 0) != COMPLETE) return;
    }
}

static void examine_script_call(struct prefetch_scan *scan)
{
    struct prefetch_window *window = scan->window;
    if (window->call.size == 0 || window->call_cursor == COMPLETE) return;
    struct reader reader = reader_of(buf_slice(&window->call));
    struct buf list = {0};
    const uint8_t database = scan->database;
    scan->database = reader_u8(&reader);
    do {
        const struct slice arg = reader_sized(&reader);
        buf_append(&list, &arg, sizeof arg);
    } while (reader.at != reader.end);

    struct slice *args = (struct slice *)(void *)list.data;
    const uint32_t count = (uint32_t)(list.size / sizeof *args);
    const struct command *command = command_find(args[0]);
    if (!reads_serially(command)) window->call_cursor = COMPLETE;
    window->call_cursor = examine(scan, command, (struct getkeys_part){args, count},
                                  window->call_cursor);
    if (window->call_repeats) extrapolate(scan, command, args, count);
    scan->database = database;
    buf_close(&list);
}

/* For a participant, whose commands are the calls of a script. */
static void examine_script_keys(struct prefetch_scan *scan, struct getkeys_part call)
{
    uint32_t at = scan->script_key_count;
    /* Scripts tend to use their keys in order, so the earlier ones have been read. */
    while (at > 0 && (call.count < 2 || !slice_equal(scan->script_keys[at - 1], call.args[1])))
        at--;
    for (scan->cursor = 0; at < scan->script_key_count && !scan->is_over; at++)
        prefetch_key(scan, scan->script_keys[at]);
}

static void examine_head(struct prefetch_scan *scan, const struct command *command,
                         struct getkeys_part call)
{
    struct prefetch_window *window = scan->window;
    const uint64_t read_count = scan->shard->fetches.count;
    const bool is_script = command != NULL && command->kind == COMMAND_SCRIPT;
    if (window->head != scan->number) return;
    if (is_script) {
        const struct getkeys_run keys = getkeys_movable(command, call.args, call.count);
        scan->script_keys = call.args + keys.first;
        scan->script_key_count = keys.end - keys.first;
    }
    examine_script_call(scan);
    if (!is_script) examine_script_keys(scan, call);
    if (!reads_serially(command)) window->head_cursor = COMPLETE;
    window->head_cursor = examine(scan, command, call, window->head_cursor);

    /* Otherwise the command would restart for each value that arrives. A write waits too, so that it shares its
     * commit with the writes behind it. */
    window->head_awaits = scan->shard->fetches.count > read_count ||
                          (command != NULL && (command->flags & CMD_WRITE) != 0);
    if (window->head_awaits) fetch_await(scan->session->head.fetch, window->values);
}

/* ---- a scan ----------------------------------------------------------------------------------- */

/* Decides where the scan after a miss begins. */
static void note_miss(struct shard *shard, struct session *session, bool keeps_values)
{
    struct prefetch_window *window = session->prefetch;
    const uint64_t number = session->command_count;
    const bool is_job = session->head.task.job != NULL;
    const bool is_same = window->values != NULL && number == window->head;
    if (number >= window->repeat_end) {
        window->repeat_count = 0;
        window->repeat_end = window->end > number ? window->end : number + 1;
    }

    /* A command that has become a job starts over, and needs the values that were evicted. */
    const bool has_evicted = window->head_cursor != COMPLETE || window->repeat_count >= REPEATS_MAX;
    if (is_same && is_job != window->head_is_job) window->call_cursor = 0;
    if (window->values == NULL || (is_same ? is_job != window->head_is_job && has_evicted
                                           : number >= window->end && !keeps_values)) {
        prefetch_window_renew(shard, session);
        window->end = number;
        window->head_cursor = 0;
    } else if (is_same && window->head_cursor != COMPLETE) {
        window->repeat_count = REPEATS_MAX; /* Its first values are about to be evicted. */
    } else if (number >= window->end ||
               (!fetch_waits(window->values) && window->repeat_count++ < REPEATS_MAX)) {
        window->end = number;
        window->head_cursor = 0;
    } else {
        window->head_cursor = is_same ? COMPLETE : 0;
    }
    if (fetch_is_full(window->values)) fetch_evict_used(window->values);
    window->head = number;
    window->head_is_job = is_job;
}

bool prefetch_begin(struct prefetch_scan *scan, struct shard *shard, struct session *session,
                    uint64_t input_size)
{
    CHECK(shard->jobs.running == NULL);
    if (shard->store == NULL) return false;
    struct prefetch_window *window = prefetch_window_of(session);
    const bool has_grown = input_size > window->input_size;
    window->input_size = input_size;
    if (fetch_take_miss(session->head.fetch)) {
        /* The declared keys of a script matter beyond the calls that a participant has received. */
        note_miss(shard, session, session->kind == SESSION_PARTICIPANT && window->call.size > 0);
    } else if (!has_grown || fetch_is_full(window->values) ||
               (window->head_awaits && window->head == session->command_count)) {
        return false; /* In the last case, a stream of new commands would keep delaying the head. */
    }

    *scan = (struct prefetch_scan){.shard = shard,
                                   .session = session,
                                   .window = window,
                                   .database = session->database,
                                   .number = session->command_count,
                                   .units = SCAN_UNITS};
    return true;
}

/* Follows a command that changes what the later ones mean. */
static void follow_local(struct prefetch_scan *scan, const struct command *command,
                         struct getkeys_part call)
{
    int64_t database = 0;
    if (traits_has(command, TRAIT_CHANGES_USER | TRAIT_AUTH_OPTION)) scan->is_over = true;
    if (command->kind == COMMAND_EXEC) scan->number++; /* Its internal form counts too. */
    if (command->scope == SCOPE_DATABASE && call.count == 2 &&
        slice_int64(call.args[1], &database) && database >= 0 && database < SPACE_DATABASES)
        scan->database = (uint8_t)database;
}

bool prefetch_next(struct prefetch_scan *scan, struct getkeys_part call)
{
    const struct session *session = scan->session;
    const bool is_head = scan->number == session->command_count;
    const bool is_trusted = is_head || !session_has_socket(session);
    const struct command *command = NULL;
    if (call.count > 0)
        command = is_trusted ? call_find_command(session, call.args[0])
                             : command_find(call.args[0]);
    if (command == NULL && is_head && call.count > RELAY_WRAP_COUNT) {
        call = (struct getkeys_part){call.args + RELAY_WRAP_COUNT, call.count - RELAY_WRAP_COUNT};
        command = call_find_command(session, call.args[0]);
    }
    /* A message from a router may change the user or the database. */
    if (command == NULL && call.count > 0 && session_is_upstream(session)) return false;
    if (command != NULL && !command_arity_fits(command, call.count)) command = NULL;

    if (is_head) {
        examine_head(scan, command, call);
    } else if (command != NULL && (command->flags & CMD_LOCAL) != 0) {
        follow_local(scan, command, call);
    } else if (scan->number >= scan->window->end) {
        (void)examine(scan, command, call, 0); /* If it is incomplete, it starts over. */
    }
    if (scan->is_over) return false;
    if (++scan->number > scan->window->end) scan->window->end = scan->number;
    scan->units -= 1 + call.count / WORK_ELEMENTS_PER_UNIT;
    return scan->units > 0 && scan->number - session->command_count < COMMANDS_MAX;
}

void prefetch_end(struct prefetch_scan *scan)
{
    if (scan->dry_session != NULL) session_destroy(scan->dry_session);
    work_charge(&scan->shard->work, (uint64_t)(SCAN_UNITS - scan->units) / WORK_UNITS_PER_COMMAND);
}

NOINLINE void prefetch_input(struct shard *shard, struct session *session,
                             const struct resp_limits *limits)
{
    struct slice input = session_input_bytes(session);
    struct prefetch_scan scan;
    struct resp_parser own;
    if (input.size == session->parser.position && !reads_serially(session->guess)) return;
    if (!prefetch_begin(&scan, shard, session, input.size)) return;

    struct resp_limits own_limits = *limits;
    if (own_limits.args_max > QUEUED_ARGS_MAX) own_limits.args_max = QUEUED_ARGS_MAX;
    resp_parser_init(&own);
    /* The session's parser still has the head command, unless that is inline. */
    struct resp_parser *parser = session->parser.position > 0 ? &session->parser : &own;
    while (resp_parse(parser, parser == &own ? &own_limits : limits, input) == RESP_OK &&
           !parser->too_big &&
           prefetch_next(&scan, (struct getkeys_part){parser->args, parser->arg_count})) {
        input = slice_of(input.data + parser->position, input.size - parser->position);
        if (input.size > MIB) input.size = MIB;
        parser = &own;
        resp_parser_next(parser);
    }
    resp_parser_close(&own);
    prefetch_end(&scan);
}
