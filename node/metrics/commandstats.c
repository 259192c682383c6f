#include "node/metrics/commandstats.h"

#include <stdio.h>

#include "node/commands/cmd_parts.h"
#include "node/commands/command.h"
#include "node/commands/flushes.h"
#include "node/commands/subcommand.h"
#include "node/config/config.h"
#include "node/engine/eval.h"
#include "node/engine/slots/ownership.h"
#include "node/metrics/key_samples.h"
#include "node/metrics/latency_monitor.h"
#include "node/runtime/context.h"
#include "node/runtime/reply_scan.h"
#include "storage/base/mem.h"

#define LONG_CALL_NS 500000u /* Longer calls may have been descheduled; that time is subtracted. */
#define SAMPLES_FIRST 128u   /* The first calls of each command are all timed. */
#define RATES_MS 1000u
#define PART_FAILED 0x8000u /* flag in the 16-bit items of commandstats.parts */

/* ---- rows ------------------------------------------------------------------------------------------------- */

/* Whether a command may take long although its arguments are few and small. */
static bool is_slow(const struct command *command)
{
    if ((command->flags & CMD_INTERNAL) != 0) return true; /* commandstats_end() skips it. */
    if ((command->flags & CMD_FAST) != 0) return (command->flags & CMD_SUBCOMMANDS) != 0;
    const bool is_plain = command->key_first > 0 &&
                          (command->flags & (CMD_SUBCOMMANDS | CMD_APPLIED | CMD_TASK)) == 0;
    return !is_plain || traits_has(command, TRAIT_MAY_BE_SLOW);
}

void commandstats_open(struct commandstats *commandstats)
{
    uint32_t subcommands = 0;
    while (subcommand_row(subcommands) != NULL) subcommands++;
    *commandstats = (struct commandstats){.first = command_at(0),
                                          .row_count = command_count_all() + subcommands};
    commandstats->rows = mem_zero((commandstats->row_count + 1ull) * sizeof *commandstats->rows);
    for (uint32_t i = 0; i < command_count_all(); i++)
        commandstats->rows[i].is_slow = is_slow(commandstats->first + i);
    slowlog_init(&commandstats->slowlog);
    commandstats_retime(commandstats);
}

void commandstats_retime(struct commandstats *commandstats)
{
    for (uint32_t i = 0; i <= commandstats->row_count; i++) commandstats->rows[i].left = 1;
}

void commandstats_reset(struct commandstats *commandstats)
{
    for (uint32_t i = 0; i <= commandstats->row_count; i++) {
        struct commandstats_row *row = &commandstats->rows[i];
        mem_free(row->counts);
        *row = (struct commandstats_row){.is_slow = row->is_slow, .left = 1};
    }
}

void commandstats_close(struct commandstats *commandstats)
{
    commandstats_reset(commandstats);
    slowlog_trim(&commandstats->slowlog, 0);
    key_samples_destroy(commandstats->samples);
    mem_free(commandstats->rows);
    buf_close(&commandstats->parts);
    buf_close(&commandstats->part_times);
}

uint32_t commandstats_row_index(const struct commandstats *commandstats,
                                const struct command *command, const struct slice *args,
                                uint32_t count)
{
    if (traits_is_internal(command) && (command->flags & CMD_INTERNAL) == 0)
        command = command_find(slice_text(command->public_name));
    if ((command->flags & CMD_SUBCOMMANDS) == 0 || count < 2)
        return (uint32_t)(command - commandstats->first);
    const struct subcommand *part = subcommand_find(command, args[1]);
    if (part == NULL) return commandstats->row_count;
    return command_count_all() + (uint32_t)(part - subcommand_row(0));
}

const char *commandstats_name(const struct commandstats *commandstats, uint32_t at, char name[48])
{
    if (at >= commandstats->row_count) return NULL;
    if (at < command_count_all()) return commandstats->first[at].name;
    const struct subcommand *part = subcommand_row(at - command_count_all());
    (void)snprintf(name, 48, "%s|%s", part->container, part->name);
    return name;
}

/* ---- durations ------------------------------------------------------------------------------------------------ */

uint64_t commandstats_counts(const struct commandstats_row *row,
                             uint64_t counts[HISTOGRAM_FINE_BUCKETS])
{
    if (row->counts == NULL) return 0;
    memcpy(counts, row->counts, HISTOGRAM_FINE_BUCKETS * sizeof *counts);
    counts[histogram_bucket(&histogram_fine, row->last_ns)] += row->calls - row->accounted;
    return histogram_total(&histogram_fine, counts);
}

uint64_t commandstats_sum_ns(const struct commandstats_row *row)
{
    return row->sum_ns + (row->calls - row->accounted) * row->last_ns;
}

uint64_t commandstats_now(const struct core *core)
{
    return core->net->clock_ns == NULL ? 0 : core->net->clock_ns(core->net->context);
}

/* @since_busy_ns is the thread's CPU time at some point before @begun_ns, and may be advanced. */
static uint64_t measure(const struct core *core, uint64_t begun_ns, uint64_t *since_busy_ns)
{
    if (begun_ns == 0) return 0;
    const uint64_t ns = commandstats_now(core) - begun_ns;
    if (ns < LONG_CALL_NS || core->net->busy_ns == NULL) return ns;
    const uint64_t busy_ns = core->net->busy_ns(core->net->context);
    const uint64_t cpu_ns = busy_ns - *since_busy_ns;
    *since_busy_ns = busy_ns;
    return cpu_ns < ns ? cpu_ns : ns;
}

static uint64_t spent_since(struct core *core, uint64_t begun_ns)
{
    return measure(core, begun_ns, &core->commandstats->busy_ns);
}

static bool origin_times_all(const struct session *session)
{
    return session_is_proxy(session) && session->proxy.origin_slow_us < SESSION_FAST_US;
}

bool commandstats_times_part(const struct core *core, const struct session *session,
                             const struct command *command, const struct slice *args,
                             uint32_t count)
{
    uint64_t size = 0;
    if (commandstats_row(core->commandstats, command)->is_slow || count > COMMANDSTATS_QUICK_ARGS ||
        core->config->slowlog_us < SESSION_FAST_US || origin_times_all(session))
        return true;
    for (uint32_t i = 0; i < count; i++) size += args[i].size;
    return size > COMMANDSTATS_QUICK_SIZE;
}

void commandstats_slice_begin(struct core *core)
{
    core->commandstats->slice_begun_ns = commandstats_now(core);
}

void commandstats_slice_end(struct core *core, struct session *session)
{
    session->work_ns += spent_since(core, core->commandstats->slice_begun_ns) + 1;
}

struct commandstats_timer commandstats_timer_start(const struct core *core,
                                                   const struct session *session, bool runs)
{
    if (!runs) return (struct commandstats_timer){0};
    return (struct commandstats_timer){.begun_ns = commandstats_now(core),
                                       .slice_begun_ns = core->commandstats->slice_begun_ns,
                                       .work_ns = session->work_ns};
}

uint64_t commandstats_timer_read(const struct core *core, const struct session *session,
                                 struct commandstats_timer timer)
{
    uint64_t busy_ns = core->commandstats->busy_ns; /* The slice is still charged as a whole. */
    if (timer.begun_ns == 0) return 0;
    if (session->work_ns == timer.work_ns) return 1 + measure(core, timer.begun_ns, &busy_ns);
    /* The job has paused. Its first slice began with other parts. */
    const uint64_t slices_ns = session->work_ns - timer.work_ns;
    const uint64_t others_ns = timer.begun_ns - timer.slice_begun_ns;
    return 1 + (slices_ns > others_ns ? slices_ns - others_ns : 0) +
           measure(core, core->commandstats->slice_begun_ns, &busy_ns);
}

void commandstats_part(struct core *core, const struct command *command, const struct slice *args,
                       uint32_t count, bool has_failed)
{
    struct commandstats *commandstats = core->commandstats;
    if ((core->outcome & OUTCOME_PARTS) == 0) commandstats->parts.size = 0;
    core->outcome |= OUTCOME_PARTS;
    buf_u16(&commandstats->parts,
            (uint16_t)(commandstats_row_index(commandstats, command, args, count) |
                       (has_failed ? PART_FAILED : 0)));
}

uint32_t commandstats_part_at(const struct commandstats *commandstats, uint32_t at)
{
    return get_u16(commandstats->parts.data + 2ull * at) & ~PART_FAILED;
}

/* ---- shards ----------------------------------------------------------------------------------------------- */

bool commandstats_drain(struct core *core, struct buf *out)
{
    const uint64_t empty_size = out->size + sizeof(uint32_t); /* The end of the commands. */
    for (uint32_t i = 0; i < core->commandstats->row_count; i++) {
        struct commandstats_row *row = &core->commandstats->rows[i];
        if (row->calls + row->rejected + row->sum_ns == 0) continue;
        uint64_t counts[HISTOGRAM_FINE_BUCKETS] = {0};
        (void)commandstats_counts(row, counts); /* They stay zero if no call was timed. */
        buf_u32(out, i);
        buf_u64(out, row->calls);
        buf_u64(out, row->failed);
        buf_u64(out, row->rejected);
        buf_u64(out, commandstats_sum_ns(row));
        for (uint32_t at = 0; at < HISTOGRAM_FINE_BUCKETS; at++) buf_u64(out, counts[at]);
        mem_free(row->counts);
        *row = (struct commandstats_row){.is_slow = row->is_slow, .left = 1};
    }
    buf_u32(out, UINT32_MAX);
    for (uint32_t i = 0; i < ERRORS_CODES_MAX; i++) {
        const char *code = core->errors.codes[i].code;
        if (core->errors.codes[i].count == 0 || strcmp(code, OWNERSHIP_WRONG_SHARD) == 0) continue;
        buf_sized(out, slice_text(code));
        buf_u64(out, core->errors.codes[i].count);
        core->errors.codes[i].count = 0;
    }
    return out->size > empty_size;
}

void commandstats_merge(struct core *core, struct reader *reader)
{
    for (uint32_t i = reader_u32(reader); i != UINT32_MAX; i = reader_u32(reader)) {
        CHECK(!reader->bad);
        CHECK(i < core->commandstats->row_count);
        struct commandstats_row *row = &core->commandstats->rows[i];
        const uint64_t calls = reader_u64(reader);
        row->calls += calls;
        row->accounted += calls;
        row->failed += reader_u64(reader);
        row->rejected += reader_u64(reader);
        row->sum_ns += reader_u64(reader);
        if (row->counts == NULL)
            row->counts = mem_zero(HISTOGRAM_FINE_BUCKETS * sizeof *row->counts);
        for (uint32_t at = 0; at < HISTOGRAM_FINE_BUCKETS; at++)
            row->counts[at] += reader_u64(reader);
    }
    while (reader->at < reader->end) {
        const struct slice code = reader_sized(reader);
        errors_add(core, code, reader_u64(reader));
    }
}

/* ---- rates ------------------------------------------------------------------------------------------------ */

void commandstats_tick(struct core *core)
{
    struct core_rates *rates = &core->rates;
    const struct core_stats *stats = &core->stats;
    const uint64_t elapsed_ms = core->now_ms - rates->at_ms;
    trends_tick(core);
    if (elapsed_ms < RATES_MS) return;
    key_samples_tick(core);
    const bool is_first = rates->at_ms == 0;
    if (!is_first) {
        rates->commands_s = (stats->commands_total - rates->commands) * 1000 / elapsed_ms;
        rates->bytes_in_s = (counters_client_in_size(stats) - rates->bytes_in) * 1000 / elapsed_ms;
        rates->bytes_out_s = (counters_client_out_size(stats) - rates->bytes_out) * 1000 /
                             elapsed_ms;
    }
    rates->at_ms = core->now_ms;
    rates->commands = stats->commands_total;
    rates->bytes_in = counters_client_in_size(stats);
    rates->bytes_out = counters_client_out_size(stats);
}

/* ---- command completion ------------------------------------------------------------------------------------- */

/* Returns true if the command replied with an error. A router counts the one error that it makes of several. */
static bool count_errors(struct core *core, const struct session *session, uint64_t end)
{
    const bool is_counted = (core->outcome & OUTCOME_GATHERED) == 0;
    /* What a job has noted covers only its last slice. It has a tally for its nested commands. */
    if ((core->outcome & (OUTCOME_ERROR_REPLY | OUTCOME_JOB)) == OUTCOME_ERROR_REPLY) {
        if (is_counted) errors_count_noted(core);
        return (core->outcome & OUTCOME_FAILED) != 0;
    }
    if (session_end(session) == end) return false;
    const uint64_t at = end - session->out_base;
    const struct slice reply = slice_of(session->out.data + at, session->out.size - at);
    if (reply.data[0] != '-') return false;
    if (is_counted) errors_count(core, slice_of(reply.data + 1, reply.size - 1));
    return true;
}

static void count_parts(struct commandstats *commandstats)
{
    for (uint64_t i = 0; i < commandstats->parts.size; i += 2) {
        const uint16_t part = get_u16(commandstats->parts.data + i);
        struct commandstats_row *row = &commandstats->rows[part & ~PART_FAILED];
        row->calls++;
        row->accounted++; /* Its time is included in the enclosing command. */
        row->failed += (part & PART_FAILED) != 0;
    }
}

static void record_time(struct commandstats_row *row, uint64_t ns, bool is_exact)
{
    const uint64_t weight = is_exact ? 1 : row->calls - row->accounted;
    if (row->counts == NULL) row->counts = mem_zero(HISTOGRAM_FINE_BUCKETS * sizeof *row->counts);
    if (!is_exact || row->last_ns == 0) row->last_ns = ns;
    row->accounted += weight;
    row->sum_ns += ns * weight;
    row->counts[histogram_bucket(&histogram_fine, ns)] += weight;
}

static void report_time(struct core *core, const struct session *session,
                        const struct commandstats_call *call, uint64_t ns)
{
    const bool is_fast = (call->command->flags & CMD_FAST) != 0;
    latency_monitor_add(core, is_fast ? SPIKE_FAST_COMMAND : SPIKE_COMMAND, ns / 1000000);
    slowlog_record(core, session, call, ns / 1000);
}

void commandstats_add_batched(struct core *core, const struct session *session,
                              const struct commandstats_call *call, struct slice reply, uint64_t ns)
{
    struct commandstats_row *row = commandstats_row(core->commandstats, call->command);
    row->calls++; /* Unless timed, it is assumed to take as long as the last one that was. */
    if (ns != 0) {
        record_time(row, ns, true);
        report_time(core, session, call, ns);
    }
    if (reply.data[0] != RESP_ERROR) return;
    row->failed++;
    errors_count(core, slice_of(reply.data + 1, reply.size - 1));
}

/* Counts the commands of a router's batch and their errors, unless it was rejected: the router then repeats them. */
static NOINLINE void count_batch(struct core *core, const struct session *session,
                                 const struct commandstats_call *call)
{
    const struct eval exec = {.args = call->args, .count = call->count};
    const struct cmd_parts parts = {.first = 3, .end = call->count};
    struct reader times = reader_of(buf_slice(&core->commandstats->part_times));
    const struct command *command = NULL;
    struct cmd_part part;
    if (session_end(session) == call->end) return;
    struct reader replies = reader_of(slice_of(session->out.data + (call->end - session->out_base),
                                               session_end(session) - call->end));
    (void)reply_read_number(&replies, RESP_ARRAY); /* One reply for each part. */
    for (uint32_t at = parts.first;
         !replies.bad && at < parts.end && cmd_parts_next(&exec, &parts, &at, &part);) {
        command = command_find_again(part.args[0], command);
        struct slice reply = slice_of(replies.at, (uint64_t)(replies.end - replies.at));
        if (command == NULL || reply_scan(&(struct reply_scan){0}, reply, &reply.size) != RESP_OK)
            return;
        replies.at += reply.size;
        const struct commandstats_call batched = {
            .command = command, .args = part.args, .count = part.count, .is_batched = true};
        commandstats_add_batched(core, session, &batched, reply,
                                 times.at != times.end ? reader_u64(&times) : 0);
    }
}

static void rearm(const struct core *core, struct commandstats_row *row)
{
    if (row->left != 0) return;
    row->left = 1;
    if (core->net->clock_ns == NULL) {
        row->left = UINT32_MAX;
    } else if (!row->is_slow && row->calls >= SAMPLES_FIRST &&
               core->config->slowlog_us >= SESSION_FAST_US) {
        row->left = COMMANDSTATS_INTERVAL;
    }
}

void commandstats_end(struct core *core, struct session *session,
                      const struct commandstats_call *call)
{
    struct commandstats *commandstats = core->commandstats;
    const struct command *command = call->command;
    const uint64_t ns = spent_since(core, call->begun_ns);
    rearm(core, commandstats_row(commandstats, command));
    if ((core->outcome & OUTCOME_FLUSHED) != 0) flushes_confirm(core, session, call->is_done);
    if (ns >= 1000000 && command != NULL)
        slowlog_record_stall(core, session, command, ns / 1000000);
    if (!call->is_done) {
        const bool is_sliced = session->head.fetch != NULL || session->head.prepare != NULL ||
                               session->head.query != NULL || session->head.scan != NULL ||
                               session->head.estimate != NULL ||
                               slowlog_cross_shard_ms(session) != 0;
        if (is_sliced || call->begun_ns != 0) session->work_ns += ns + 1; /* + 1 keeps it nonzero */
        return;
    }
    const uint64_t work_ns = session->work_ns + ns;
    const bool is_exact = session->work_ns != 0 || call->count > COMMANDSTATS_QUICK_ARGS ||
                          call->size > COMMANDSTATS_QUICK_SIZE;
    /* A nonzero value times the next command, as the threshold of the client's node requires. */
    session->work_ns = origin_times_all(session);
    if (command != NULL && (command->flags & CMD_INTERNAL) != 0) return;
    if (command != NULL && traits_has(command, TRAIT_BATCH | TRAIT_ROUND)) {
        if (traits_has(command, TRAIT_ROUND)) return;
        count_batch(core, session, call);
        if (call->begun_ns != 0) key_samples_offer(core, session, call, 1);
        commandstats->part_times.size = 0;
        return;
    }
    const bool has_failed = count_errors(core, session, call->end);
    if (command == NULL) return;
    struct commandstats_row *row =
        &commandstats->rows[commandstats_row_index(commandstats, command, call->args, call->count)];
    if ((core->outcome & OUTCOME_SECONDARY) != 0) {
        row->sum_ns += work_ns;
        if (call->begun_ns != 0) report_time(core, session, call, work_ns);
        return;
    }
    if ((core->outcome & OUTCOME_RAN) == 0) {
        row->rejected += has_failed;
        return;
    }
    row->calls++;
    row->failed += has_failed;
    if ((core->outcome & (OUTCOME_PARTS | OUTCOME_JOB)) == OUTCOME_PARTS) count_parts(commandstats);
    if (call->begun_ns == 0) return;
    key_samples_offer(core, session, call,
                      is_exact || row->is_slow ? 1 : row->calls - row->accounted);
    record_time(row, work_ns, is_exact || row->is_slow);
    report_time(core, session, call, work_ns);
}
