#include "node/sharding/router/router_handoff.h"

#include "node/commands/command.h"
#include "node/commands/multi/txn_transfer.h"
#include "node/config/config.h"
#include "node/engine/session_head.h"
#include "node/monitoring/stages.h"
#include "node/replication/bus/shard_status.h"
#include "node/pubsub/pubsub_order.h"
#include "node/runtime/context.h"
#include "node/runtime/counters.h"
#include "node/runtime/net.h"
#include "node/runtime/sharding.h"
#include "node/session/sessions.h"
#include "node/sharding/router/router_inner.h"
#include "node/transactions/cmd_txn.h"
#include "storage/base/check.h"

#define INPUT_SIZE_MAX MIB
/* A handoff drains the pipeline twice. It pays off if it lasts this many times the option handoff-after. */
#define PAYOFF_FACTOR 4u
#define BACKOFF_MAX 10u

static bool is_eligible(const struct router_client *client)
{
    const struct session *session = client->session;
    return !session->is_eof && session->departure.kind == DEPARTURE_NONE && !session->closing &&
           client->is_worker == session->client.is_worker && session->push == NULL &&
           session->txn == NULL && session->mute == SESSION_REPLIES && !session->debugs &&
           !session->is_trace_for_exec;
}

static bool is_possible(const struct router_client *client)
{
    const struct core *core = client->router->core;
    const struct session *session = client->session;
    const struct router_upstream *upstream = client->upstreams[client->handoff.shard];
    if (!is_eligible(client) || !core->sharding->may_hand_off || client->pin.node != 0)
        return false;
    if (session->head.is_wrong_shard || session->head.blocked != NULL ||
        session_input(session) > INPUT_SIZE_MAX)
        return false;
    if (session->trusted_size > 0) return false; /* The shard treats all input as the client's. */
    if (client->is_state_stale || client->database != session->database) return false;
    return upstream != NULL && upstream->to.node == bus_self(core).node &&
           upstream->to.node == shard_status_leader(core, upstream->to.shard) &&
           upstream->state_version == client->state_version;
}

/* Starts a new run, which must be longer if the last one was not worth a handoff. */
static void restart_run(struct router_client *client)
{
    struct router_handoff *handoff = &client->handoff;
    const uint64_t count = client->session->command_count;
    handoff->has_paid_off = count + 1 - handoff->run_end >=
                            PAYOFF_FACTOR * client->router->core->config->handoff_count;
    if (handoff->has_paid_off) {
        handoff->backoff = 0;
    } else if (handoff->backoff < BACKOFF_MAX) {
        handoff->backoff++;
    }
    handoff->run_count = 0;
    handoff->run_end = count;
}

static NOINLINE bool offer(struct router_client *client)
{
    struct core *core = client->router->core;
    struct session *session = client->session;
    struct router_handoff *handoff = &client->handoff;
    const struct net *net = core->net;
    const struct slice input = session_input_bytes(session);
    uint64_t ticket = 0;
    if (session->write_blocked) return false;
    if (!is_possible(client)) {
        handoff->run_count = 1;
        return false;
    }
    if (session_awaits_replies(session) || session->sent != session_end(session) ||
        session->replies.mode != REPLIES_DIRECT)
        return true;

    CHECK(handoff->state == HANDOFF_NONE);
    CHECK(client->route.queue.count == 0);
    if (!channel_ticket(client->upstreams[handoff->shard]->channel, &ticket) ||
        !net->client_lend(net->context, session->connection, handoff->shard, ticket, input.data,
                          input.size)) {
        /* The host may first have to recall the socket from an I/O thread, so the next command tries again. */
        if (handoff->was_declined) restart_run(client);
        handoff->was_declined = !handoff->was_declined;
        return false;
    }
    handoff->was_declined = false;
    handoff->state = HANDOFF_OFFERED;
    client->router->handoff_shards |= ROUTER_BIT(handoff->shard);
    client->written |= ROUTER_BIT(handoff->shard);
    client->route.pending_count = 1;
    client->route.is_pipe = true;
    /* No message may interrupt what the shard sends, so all of that counts as one reply. */
    router_add_part(client, false, false);
    return true;
}

/* Other commands shorten the run, so that only an occasional one is tolerated. */
static void extend_run(struct router_handoff *handoff, uint8_t shard, uint64_t count, bool is_exec)
{
    if (shard != handoff->shard) {
        handoff->run_count = 0;
        handoff->has_paid_off = false;
    } else if (count != handoff->run_end && !is_exec) {
        handoff->run_count /= 2;
    }
    handoff->run_count++;
    handoff->run_end = count + 1;
    handoff->shard = shard;
}

bool router_handoff_takes(struct router_client *client, const struct call *call, uint8_t shard)
{
    struct router_handoff *handoff = &client->handoff;
    const uint64_t count = client->session->command_count;
    const bool is_exec = call->command->kind == COMMAND_TRANSACTION;
    if (shard == 0 ||
        !(handoff_is_simple(client->session, call) || is_exec || cmd_txn_begins(call->command)))
        return false;
    if (handoff->run_end != count + 1 || shard != handoff->shard)
        extend_run(handoff, shard, count, is_exec);
    const uint64_t count_min = client->router->core->config->handoff_count;
    if (handoff->run_count <= (handoff->has_paid_off ? 1 : count_min << handoff->backoff))
        return false;
    /* Core 0 needs the reply to an EXEC whose local commands it has executed. */
    if (count_min == 0 || is_exec) return false;
    /* After the handoff, core 0 could not delay a script. */
    return !pubsub_order_must_wait(client->router->core, client->session) && offer(client);
}

/* ---- while the shard has the socket ---------------------------------------------------------- */

/* Not through the channels, whose flow control could let a later command of the client overtake the message. */
void router_recall(struct core *core)
{
    struct router *router = core->sharding->router;
    if (router == NULL) return;
    ROUTER_EACH(shard, router->handoff_shards) {
        const struct bus_address to = {.node = bus_self(core).node, .shard = (uint8_t)shard};
        bus_send(core, to, BUS_RECALL, slice_text(""));
    }
    router->handoff_shards = 0;
}

void router_handoff_tick(struct router_client *client)
{
    if (client->handoff.state != HANDOFF_RETURNED && !is_eligible(client))
        router_recall(client->router->core);
}

static void reclaim_socket(struct router_client *client)
{
    const struct net *net = client->router->core->net;
    struct session *session = client->session;
    if (session->departure.is_reset) return;
    if (client->handoff.last.is_reset) {
        net->client_close(net->context, session->connection);
        departure_detach(session);
    } else {
        net->client_reclaim(net->context, session->connection);
    }
}

static void finish(struct router_client *client)
{
    CHECK(client->handoff.state != HANDOFF_NONE);

    client->handoff.state = HANDOFF_NONE;
    client->route.pending_count = 0;
    client->route.is_pipe = false;
    router_add_part(client, true, false);
    restart_run(client);
}

static void apply_report(struct router_client *client, const struct handoff_report *report)
{
    struct core_stats *stats = &client->router->core->stats;
    struct session *session = client->session;
    struct router_handoff *handoff = &client->handoff;
    CHECK(handoff->state != HANDOFF_NONE);
    CHECK(handoff->state != HANDOFF_RETURNED);

    if (handoff->state == HANDOFF_OFFERED) {
        stages_input_left(client->router->core, session);
        session_discard_input(session);
        stats->handoffs_total++;
    }
    handoff->state = report->is_last ? HANDOFF_RETURNED : HANDOFF_ACTIVE;
    handoff->last = *report;
    handoff->input_size = report->txn_size + report->input_size;
    handoff->output_size = report->output_size;
    if (report->is_last && handoff->input_size == 0) reclaim_socket(client);
    stats->bytes_in_total += report->received_size;
    stats->bytes_out_total += report->sent_size;
    counters_add_commands(stats, report->request_count);
    stats->handoff_commands_total += report->request_count;
    session->command_count += report->command_count;
    session->received_size += report->received_size;
    if (report->command_count > 0) {
        const struct command *command = command_at(0) + report->command; /* It may be internal. */
        session->last_command = traits_is_internal(command) ? command->public_name : command->name;
    }
    if (report->command_count + report->received_size > 0)
        session->active_ms = client->router->core->now_ms;
}

/* Moves up to *@left bytes from @channel to @to. */
static void take(struct channel *channel, uint64_t *left, struct buf *to)
{
    const struct slice input = channel_input(channel);
    const uint64_t size = input.size < *left ? input.size : *left;
    buf_append(to, input.data, size);
    channel_consume(channel, size);
    *left -= size;
}

/* Continues where the shard has stopped. */
static void take_over(struct router_client *client)
{
    struct core *core = client->router->core;
    struct session *session = client->session;
    const struct handoff_report *report = &client->handoff.last;
    if (report->is_closing) {
        router_disconnect(client);
        return;
    }
    txn_import(core, session, slice_of(session_input_bytes(session).data, report->txn_size));
    session_consume(session, report->txn_size);
    session->trusted_size = report->trusted_size;
    if (report->begun_size > 0) {
        router_queue_adopt(client, client->upstreams[client->handoff.shard],
                           slice_of(session_input_bytes(session).data, report->begun_size),
                           report->waited_ms);
        if (!session_is_trusted(session)) counters_add_commands(&core->stats, 1);
        session_consume(session, report->begun_size);
        session->command_count++;
    }
    session->is_eof |= report->is_eof;
    departure_adopt(session, report->departure_kind, report->stalled_ms);
}

/* Returns false if it needs more from @channel. */
static bool take_leftovers(struct router_client *client, struct channel *channel)
{
    struct session *session = client->session;
    struct router_handoff *handoff = &client->handoff;
    if (handoff->input_size > 0) {
        take(channel, &handoff->input_size, &session->in);
        if (handoff->input_size > 0) return false;
        stages_input_moved(client->router->core, session, handoff->last.input_size);
        reclaim_socket(client);
    }
    if (router_is_stalled(client, session->unread.room)) return true;
    take(channel, &handoff->output_size, &session->out);
    router_add_part(client, false, false);
    if (handoff->output_size > 0) return false;
    finish(client);
    take_over(client);
    return true;
}

NOINLINE void router_handoff_serve(struct router_client *client)
{
    struct router_handoff *handoff = &client->handoff;
    struct router_upstream *upstream = client->upstreams[handoff->shard];
    struct channel *channel = upstream->channel;
    struct handoff_report report;
    while (handoff->state != HANDOFF_RETURNED && channel_input(channel).size >= sizeof report) {
        memcpy(&report, channel_input(channel).data, sizeof report);
        CHECK(report.mark == HANDOFF_MARK); /* What routed_return() sends is shorter. */
        channel_consume(channel, sizeof report);
        apply_report(client, &report);
    }
    if (handoff->state == HANDOFF_RETURNED && take_leftovers(client, channel)) return;
    if (channel_state(channel) == CHANNEL_OPEN) return;
    if (handoff->state != HANDOFF_OFFERED || channel_state(channel) != CHANNEL_CLOSED) {
        router_disconnect(client);
        return;
    }
    /* The upstream session was closed before the socket arrived. */
    router_upstream_close(client, upstream);
    reclaim_socket(client);
    finish(client);
}
