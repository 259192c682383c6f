#include "node/router/handoff.h"

#include "node/bus/channel.h"
#include "node/commands/command.h"
#include "node/session/sessions.h"
#include "node/shard/session_head.h"
#include "node/shard/shard.h"
#include "node/util/context.h"
#include "node/util/net.h"
#include "node/util/sharding.h"
#include "storage/base/mem.h"

#define REPORT_MS 250u
#define IDLE_MS 1000u /* Core 0 enforces the timeouts, so it gets idle connections back. */
#define PARTIAL_SIZE_MAX (256u * KIB) /* Core 0 also bounds the memory of larger requests. */

struct handoffs {
    struct list active, ending;
    uint64_t report_ms;
};

static struct handoffs *handoffs_of(struct core *core)
{
    struct sharding *sharding = core->sharding;
    if (sharding->handoffs == NULL) {
        sharding->handoffs = mem_zero(sizeof *sharding->handoffs);
        list_init(&sharding->handoffs->active);
        list_init(&sharding->handoffs->ending);
    }
    return sharding->handoffs;
}

static void destroy(struct handoff *handoff)
{
    list_remove(&handoff->all);
    mem_free(handoff);
}

/* Completes @report with the statistics. */
static void send_report(struct core *core, struct handoff *handoff, struct handoff_report report)
{
    const struct session *session = handoff->session;
    report.mark = HANDOFF_MARK;
    if (session->guess != NULL) report.command = (uint16_t)(session->guess - command_at(0));
    report.command_count = (uint32_t)(session->command_count - handoff->command_count);
    report.received_size = handoff->received_size;
    report.sent_size = session->sent - handoff->sent;
    channel_write(session->connection, slice_of(&report, sizeof report));
    handoff->command_count = session->command_count;
    handoff->received_size = 0;
    handoff->sent = session->sent;
    handoff->reported_ms = core->now_ms;
}

struct session *handoff_begin(struct core *core, void *connection, uint64_t ticket,
                              struct slice input)
{
    struct session *session = channel_session_of(core, ticket);
    if (session == NULL || session->closing) return NULL;
    if (connection == NULL) {
        session->closing = true;
        sessions_mark_dirty(core, session);
        return NULL;
    }
    CHECK(session->client.handoff == NULL);
    CHECK(session_input(session) == 0);
    CHECK(session->sent == session_end(session));
    struct handoff *handoff = mem_alloc(sizeof *handoff);
    *handoff = (struct handoff){.session = session,
                                .connection = connection,
                                .command_count = session->command_count,
                                .sent = session->sent};
    list_append(&handoffs_of(core)->active, &handoff->all);
    session->client.handoff = handoff;
    send_report(core, handoff, (struct handoff_report){0});
    buf_append(&session->in, input.data, input.size);
    sessions_mark_ready(core, session);
    return session;
}

static bool can_continue(struct core *core, const struct session *session, enum resp_status status)
{
    const struct resp_parser *parser = &session->parser;
    if (parser->too_big || session->head.is_wrong_shard || !shard_ready(core->shard)) return false;
    if (status == RESP_MORE) return session_input(session) <= PARTIAL_SIZE_MAX;
    if (status != RESP_OK || parser->arg_count == 0) return false;
    const struct command *command = command_find_again(parser->args[0], session->guess);
    return command != NULL && handoff_is_simple(command);
}

NOINLINE FLATTEN bool handoff_admits(struct core *core, struct session *session,
                                     enum resp_status status)
{
    if (!session->client.handoff->is_ending && can_continue(core, session, status)) return true;
    handoff_end(core, session);
    resp_parser_close(&session->parser);
    return false;
}

COLD void handoff_end(struct core *core, struct session *session)
{
    struct handoff *handoff = session->client.handoff;
    handoff_pause(core, session, true);
    handoff->is_ending = true;
    list_remove(&handoff->all);
    list_append(&handoffs_of(core)->ending, &handoff->all);
}

void handoff_end_all(struct core *core)
{
    const struct handoffs *handoffs = handoffs_of(core);
    LIST_EACH(struct handoff, handoff, &handoffs->active, all) handoff_end(core, handoff->session);
}

bool handoff_is_idle(const struct core *core)
{
    const struct handoffs *handoffs = core->sharding->handoffs;
    return handoffs == NULL || (list_empty(&handoffs->active) && list_empty(&handoffs->ending));
}

NOINLINE uint64_t handoff_send(struct core *core, struct session *session, struct slice bytes)
{
    const struct net *net = core->net;
    const uint64_t size = net->client_send(net->context, session->client.handoff->connection,
                                           bytes.data, bytes.size);
    if (size < bytes.size) handoff_end(core, session); /* Core 0 deals with slow readers. */
    return size;
}

void handoff_pause(struct core *core, struct session *session, bool is_paused)
{
    const struct net *net = core->net;
    const struct handoff *handoff = session->client.handoff;
    if (!handoff->is_ending) net->client_pause(net->context, handoff->connection, is_paused);
}

/* The rest of the session's output follows through the channel. */
static void return_socket(struct core *core, struct handoff *handoff)
{
    const struct net *net = core->net;
    struct session *session = handoff->session;
    const struct slice input = session_input_bytes(session);
    struct buf unsent = {0};
    net->client_release(net->context, handoff->connection, &unsent);
    send_report(
        core, handoff,
        (struct handoff_report){.is_last = true,
                                .input_size = input.size,
                                .output_size = unsent.size + session_end(session) - session->sent});
    channel_write(session->connection, input);
    channel_write(session->connection, buf_slice(&unsent));
    buf_close(&unsent);
    session_discard_input(session);
    output_limit_replied(core, session); /* A deferred command may have reserved memory. */
    session->client.handoff = NULL;
    destroy(handoff);
    session->write_blocked = false;
    sessions_mark_dirty(core, session);
    sessions_mark_ready(core, session);
    core->more = true;
}

static void report_all(struct core *core, struct handoffs *handoffs)
{
    const uint64_t now_ms = core->now_ms;
    handoffs->report_ms = now_ms + REPORT_MS;
    LIST_EACH(struct handoff, handoff, &handoffs->active, all) {
        struct session *session = handoff->session;
        if (session->command_count != handoff->command_count) {
            send_report(core, handoff, (struct handoff_report){0});
        } else if (now_ms >= handoff->reported_ms + IDLE_MS && list_empty(&session->ready)) {
            handoff_end(core, session);
        }
    }
}

void handoff_flush(struct core *core)
{
    struct handoffs *handoffs = core->sharding->handoffs;
    if (handoffs == NULL) return;
    if (!shard_ready(core->shard)) handoff_end_all(core);
    if (core->now_ms >= handoffs->report_ms) report_all(core, handoffs);
    LIST_EACH(struct handoff, handoff, &handoffs->ending, all) {
        if (handoff->session->wait_count == 0) return_socket(core, handoff);
    }
}

void handoff_drop(struct core *core, struct session *session)
{
    const struct net *net = core->net;
    struct handoff *handoff = session->client.handoff;
    struct buf unsent = {0};
    if (handoff->connection != NULL)
        net->client_release(net->context, handoff->connection, &unsent);
    buf_close(&unsent);
    send_report(core, handoff, (struct handoff_report){0});
    session->client.handoff = NULL;
    destroy(handoff);
}

void handoff_close(struct core *core)
{
    struct handoffs *handoffs = core->sharding->handoffs;
    if (handoffs == NULL) return;
    LIST_EACH(struct handoff, handoff, &handoffs->active, all) destroy(handoff);
    LIST_EACH(struct handoff, handoff, &handoffs->ending, all) destroy(handoff);
    mem_free(handoffs);
    core->sharding->handoffs = NULL;
}
