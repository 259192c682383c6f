#include "node/router/router_handoff.h"

#include "node/bus/shard_status.h"
#include "node/commands/command.h"
#include "node/router/handoff.h"
#include "node/router/router_inner.h"
#include "node/session/sessions.h"
#include "node/setup/config.h"
#include "node/shard/session_head.h"
#include "node/util/context.h"
#include "node/util/counters.h"
#include "node/util/net.h"
#include "node/util/sharding.h"

#define INPUT_SIZE_MAX MIB
/* A handoff drains the pipeline twice. It pays off if it lasts this many times the option handoff-after. */
#define PAYOFF_FACTOR 4u
#define BACKOFF_MAX 10u

static bool is_eligible(const struct session *session)
{
    return !session->is_tls && !session->is_eof && !session->closing &&
           !session->client.is_worker && session->push == NULL && session->txn == NULL &&
           session->mute == SESSION_REPLIES;
}

static bool is_possible(const struct router_client *client)
{
    const struct core *core = client->router->core;
    const struct session *session = client->session;
    const struct router_upstream *upstream = client->upstreams[client->handoff.shard];
    if (!is_eligible(session) || !core->sharding->may_hand_off) return false;
    if (session->write_blocked || session->head.is_wrong_shard ||
        session_input(session) > INPUT_SIZE_MAX)
        return false;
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
    if (count - handoff->run_last >= PAYOFF_FACTOR * client->router->core->config->handoff_count) {
        handoff->backoff = 0;
    } else if (handoff->backoff < BACKOFF_MAX) {
        handoff->backoff++;
    }
    handoff->run_begin = handoff->run_last = count;
}

static NOINLINE bool offer(struct router_client *client)
{
    struct core *core = client->router->core;
    struct session *session = client->session;
    struct router_handoff *handoff = &client->handoff;
    const struct net *net = core->net;
    const struct slice input = session_input_bytes(session);
    uint64_t ticket = 0;
    if (!is_possible(client)) {
        handoff->run_begin = session->command_count;
        return false;
    }
    if (session_is_routing(session) || session->sent != session_end(session)) return true;
    if (!channel_ticket(client->upstreams[handoff->shard]->channel, &ticket) ||
        !net->client_lend(net->context, session->connection, handoff->shard, ticket, input.data,
                          input.size)) {
        restart_run(client);
        return false;
    }
    handoff->state = HANDOFF_OFFERED;
    client->router->handoff_shards |= ROUTER_BIT(handoff->shard);
    client->written |= ROUTER_BIT(handoff->shard);
    client->route.pending_count = 1;
    client->route.is_pipe = client->route.is_streaming = true;
    return true;
}

bool router_handoff_takes(struct router_client *client, const struct call *call, uint8_t shard)
{
    struct router_handoff *handoff = &client->handoff;
    const uint64_t count = client->session->command_count;
    if (shard == 0 || !handoff_is_simple(call->command)) return false;
    if (shard != handoff->shard || count - handoff->run_last > 1) handoff->run_begin = count;
    handoff->run_last = count;
    handoff->shard = shard;
    const uint64_t count_min = client->router->core->config->handoff_count;
    return count_min != 0 && count - handoff->run_begin >= count_min << handoff->backoff &&
           offer(client);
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
    if (client->handoff.state != HANDOFF_RETURNED && !is_eligible(client->session))
        router_recall(client->router->core);
}

static void reclaim_socket(struct router_client *client)
{
    const struct net *net = client->router->core->net;
    net->client_reclaim(net->context, client->session->connection);
}

static void finish(struct router_client *client)
{
    client->handoff.state = HANDOFF_NONE;
    client->route.pending_count = 0;
    client->route.is_pipe = client->route.is_streaming = false;
    restart_run(client);
}

static void apply_report(struct router_client *client, const struct handoff_report *report)
{
    struct core_stats *stats = &client->router->core->stats;
    struct session *session = client->session;
    struct router_handoff *handoff = &client->handoff;
    if (handoff->state == HANDOFF_OFFERED) {
        session_discard_input(session);
        stats->handoffs_total++;
    }
    handoff->state = report->is_last ? HANDOFF_RETURNED : HANDOFF_ACTIVE;
    handoff->input_size = report->input_size;
    handoff->output_size = report->output_size;
    if (report->is_last && report->input_size == 0) reclaim_socket(client);
    stats->bytes_in_total += report->received_size;
    stats->bytes_out_total += report->sent_size;
    stats->commands_total += report->command_count;
    stats->handoff_commands_total += report->command_count;
    session->command_count += report->command_count;
    if (report->command_count > 0) session->last_command = command_at(report->command)->name;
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

/* Returns false if it needs more from @channel. */
static bool take_leftovers(struct router_client *client, struct channel *channel)
{
    struct session *session = client->session;
    struct router_handoff *handoff = &client->handoff;
    if (handoff->input_size > 0) {
        take(channel, &handoff->input_size, &session->in);
        if (handoff->input_size > 0) return false;
        reclaim_socket(client);
    }
    if (router_is_stalled(client, session->unread.room)) return true;
    take(channel, &handoff->output_size, &session->out);
    session_add_wait(session, (struct session_wait){0});
    if (handoff->output_size > 0) return false;
    finish(client);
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
