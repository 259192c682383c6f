#include "node/metrics/slowlog.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/commands/audited.h"
#include "node/engine/distributed.h"
#include "node/engine/shard.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/metrics/commandstats.h"
#include "node/metrics/shard_reports.h"
#include "node/monitoring/stalls.h"
#include "node/replication/bus/report.h"
#include "node/runtime/context.h"
#include "node/session/sessions.h"
#include "node/session/traceparent.h"
#include "storage/base/mem.h"

#define BODY_SIZE_MAX (8u * KIB)
#define BACKLOG_SIZE (2u * MIB) /* peer backlog above which no entries are sent */

void slowlog_init(struct slowlog *slowlog)
{
    *slowlog = (struct slowlog){.count = 0};
    list_init(&slowlog->entries);
}

void slowlog_trim(struct slowlog *slowlog, uint64_t count)
{
    while (slowlog->count > count) {
        struct slowlog_entry *oldest = LIST_ITEM(slowlog->entries.next, struct slowlog_entry, all);
        list_remove(&oldest->all);
        buf_close(&oldest->body);
        mem_free(oldest);
        slowlog->count--;
    }
}

/* Returns how much of @text fits without splitting a UTF-8 character. */
static uint64_t shown_size(struct slice text)
{
    uint64_t size = SLOWLOG_ARG_SIZE_MAX;
    if (text.size <= size) return text.size;
    for (uint32_t i = 0; i < 3 && (text.data[size] & 0xc0) == 0x80; i++) size--;
    return (text.data[size] & 0xc0) == 0xc0 ? size : SLOWLOG_ARG_SIZE_MAX;
}

static void put_arg(struct buf *out, struct slice arg)
{
    struct buf text = {0};
    const uint64_t size = shown_size(arg);
    buf_append(&text, arg.data, size);
    if (size < arg.size) buf_printf(&text, "... (%" PRIu64 " more bytes)", arg.size - size);
    buf_sized(out, buf_slice(&text));
    buf_close(&text);
}

static void put_client_and_args(struct core *core, struct buf *body, const struct session *session,
                                const char *trace, const struct slice *args, uint32_t count)
{
    const bool is_long = count > SLOWLOG_ARGS_MAX;
    const uint32_t shown = is_long ? SLOWLOG_ARGS_MAX - 1 : count;
    const char *name = session->name != NULL ? session->name : "";
    char more[48];
    if (session_is_proxy(session) && session->address[0] == 0)
        name = peers_name(core->peers, session->proxy.origin_node);
    buf_u32(body, shown + (is_long ? 1 : 0));
    buf_sized(body, slice_text(sessions_address(core, session)));
    buf_sized(body, slice_text(name));
    buf_sized(body, slice_text(trace));
    const uint32_t tail = audited_secret_tail(args, shown);
    for (uint32_t i = 0; i < shown; i++) {
        const bool is_secret = i >= tail || audited_is_secret(args, i);
        put_arg(body, is_secret ? slice_text(AUDITED_REDACTED) : args[i]);
    }
    if (!is_long) return;
    (void)snprintf(more, sizeof more, "... (%u more arguments)", count - shown);
    buf_sized(body, slice_text(more));
}

/* The internal form of EXEC is logged as EXEC followed by the names of its commands. */
static void put_call(struct core *core, struct buf *body, const struct session *session,
                     const struct commandstats_call *call, uint64_t us)
{
    const struct commandstats *commandstats = core->commandstats;
    struct slice names[SLOWLOG_ARGS_MAX] = {slice_text("EXEC")};
    char texts[SLOWLOG_ARGS_MAX][48];
    const char *trace = traceparent_of(session, call->command);
    buf_u64(body, us);
    if (call->command->kind == COMMAND_ACL_CHANGE) {
        const struct slice name = slice_text(call->command->public_name);
        for (uint64_t i = 0; i < name.size; i++) texts[0][i] = (char)(name.data[i] - 'a' + 'A');
        names[0] = slice_of(texts[0], name.size);
        memcpy(names + 1, call->args + 1, 2 * sizeof *names);
        put_client_and_args(core, body, session, trace, names, 3);
    } else if (traits_is_internal(call->command)) {
        const uint32_t parts = (core->outcome & OUTCOME_PARTS) != 0
                                   ? (uint32_t)commandstats->parts.size / 2
                                   : 0;
        for (uint32_t i = 0; i < parts && i + 1 < SLOWLOG_ARGS_MAX; i++) {
            const char *name = commandstats_name(commandstats,
                                                 commandstats_part_at(commandstats, i), texts[i]);
            names[i + 1] = slice_text(name != NULL ? name : "");
        }
        put_client_and_args(core, body, session, trace, names, parts + 1);
    } else {
        put_client_and_args(core, body, session, trace, call->args, call->count);
    }
}

static void slowlog_add(struct core *core, struct slice body, uint64_t node)
{
    struct slowlog *slowlog = &core->commandstats->slowlog;
    struct slowlog_entry *entry = mem_zero(sizeof *entry);
    entry->id = slowlog->next_id++;
    entry->wall_s = core->wall_ms / 1000;
    (void)snprintf(entry->node, sizeof entry->node, "%s", peers_name(core->peers, node));
    buf_append(&entry->body, body.data, body.size);
    list_append(&slowlog->entries, &entry->all);
    slowlog->count++;
    slowlog_trim(slowlog, core->config->slowlog_max);
}

void slowlog_record_stall(struct core *core, const struct session *session,
                          const struct command *command, uint64_t ms)
{
    const struct stalls_command slow = {.name = traits_is_internal(command) ? command->public_name
                                                                            : command->name,
                                        .client = sessions_address(core, session),
                                        .client_name = session->name != NULL ? session->name : "",
                                        .trace = traceparent_of(session, command)};
    stalls_command(core, ms, &slow);
}

uint64_t slowlog_cross_shard_ms(const struct session *session)
{
    const struct head_restart *restart = session->head.task.restart;
    if (restart == NULL) return 0;
    if (restart->locked_ms != 0 && restart->locked_ms < restart->promoted_ms)
        return restart->locked_ms;
    return restart->promoted_ms != 0 ? restart->promoted_ms : restart->locked_ms;
}

static void put_shards(struct buf *body, uint64_t shards, uint32_t attempt_count)
{
    buf_u64(body, shards);
    buf_u32(body, attempt_count > 0 ? attempt_count : 1);
}

void slowlog_record(struct core *core, const struct session *session,
                    const struct commandstats_call *call, uint64_t us)
{
    struct buf body = {0};
    /* Outside its batch, a command would not have waited for other shards. */
    const uint64_t since_ms = call->is_batched ? call->since_ms : slowlog_cross_shard_ms(session);
    if (since_ms != 0 && (core->now_ms - since_ms) * 1000 > us)
        us = (core->now_ms - since_ms) * 1000;
    const bool is_slow_here = us >= core->config->slowlog_us;
    const bool is_slow_at_origin = session_is_proxy(session) && us >= session->proxy.origin_slow_us;
    if (!is_slow_here && !is_slow_at_origin) return;
    put_call(core, &body, session, call, us);
    if (call->shards != 0) {
        put_shards(&body, call->shards, call->attempt_count);
    } else if (since_ms != 0) {
        const struct head_restart *restart = session->head.task.restart;
        put_shards(&body, restart->shards | UINT64_C(1) << core->shard->id, restart->attempt_count);
    }
    if (is_slow_here) slowlog_add(core, buf_slice(&body), core->identity->node_id);
    if (core->shard->id != 0) { /* Each node applies its own threshold. */
        const uint64_t self = bus_self(core).node;
        const uint64_t origin = report_origin(core, session);
        shard_reports_send_slow(core, self, buf_slice(&body));
        if (origin != self) shard_reports_send_slow(core, origin, buf_slice(&body));
    }
    struct peer *peer = is_slow_at_origin ? peers_find(core->peers, session->proxy.origin_node)
                                          : NULL;
    if (peer != NULL && peer->level >= WIRE_LEVEL_TYPES && peer_queued(peer) < BACKLOG_SIZE) {
        (void)peer_send(core->peers, peer, WIRE_SLOW,
                        buf_slice(&body)); /* On failure, that node's slow log misses the entry. */
    }
    buf_close(&body);
}

bool slowlog_read(struct slice body, struct slowlog_fields *facts)
{
    struct reader reader = reader_of(body);
    facts->us = reader_u64(&reader);
    facts->count = reader_u32(&reader);
    facts->address = reader_sized(&reader);
    facts->name = reader_sized(&reader);
    facts->trace = reader_sized(&reader);
    if (facts->count == 0 || facts->count > SLOWLOG_ARGS_MAX || facts->us > INT64_MAX) return false;
    for (uint32_t i = 0; i < facts->count; i++) facts->args[i] = reader_sized(&reader);
    const bool has_shards = reader.at != reader.end;
    facts->shards = has_shards ? reader_u64(&reader) : 0;
    facts->attempt_count = has_shards ? reader_u32(&reader) : 0;
    return !reader.bad && reader.at == reader.end;
}

enum err slowlog_receive(struct core *core, const struct wire_frame *frame)
{
    struct slowlog_fields facts;
    if (frame->body.size > BODY_SIZE_MAX || !slowlog_read(frame->body, &facts)) return ERR_CORRUPT;
    if (facts.us >= core->config->slowlog_us) slowlog_add(core, frame->body, frame->from);
    return OK;
}
