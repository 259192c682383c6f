#include "node/sharding/router/router_pin.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/commands/access.h"
#include "node/commands/command.h"
#include "node/commands/multi/txn_inner.h"
#include "node/commands/subcommand.h"
#include "node/engine/eval.h"
#include "node/engine/memory/budget.h"
#include "node/engine/slots/ownership.h"
#include "node/metrics/commandstats.h"
#include "node/replication/readindex.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "node/sharding/global/global.h"
#include "node/sharding/router/router_split.h"
#include "storage/base/check.h"
#include "node/engine/cluster_options.h"

#define DOWN_TEXT "CLUSTERDOWN no replica of the shard is available: try again later"

bool router_pin_set(struct core *core, struct session *session, uint8_t shard)
{
    struct router *router = router_of(core);
    const uint64_t node = router != NULL ? router_replica(router, shard) : 0;
    if (node == 0) return false;
    router_client_of(router, session)->pin = (struct bus_address){.node = node, .shard = shard};
    return true;
}

bool router_pin_is_set(const struct session *session)
{
    return session->route != NULL && ((const struct router_client *)session->route)->pin.node != 0;
}

uint8_t router_pin_shard(const struct router_client *client, uint8_t database, uint16_t slot)
{
    return client->pin.node != 0 ? client->pin.shard : client->router->owners[database][slot];
}

uint64_t router_pin_replica(const struct router_client *client, uint64_t shard)
{
    return client->pin.node != 0 && client->pin.shard == shard
               ? client->pin.node
               : router_replica(client->router, shard);
}

/* ---- KV.ROUTE --------------------------------------------------------------------------------- */

/* The replica sends the OK, which proves that it is reachable. */
static void begin(struct router_client *client, const struct eval *eval, struct bus_address to)
{
    CHECK(client->pin.node == 0);
    CHECK(to.node != 0);

    struct buf request = {0};
    routed_put_message(slice_of(&(uint8_t){ROUTED_SYNC}, 1), &request);
    const struct call call = {.command = eval->command,
                              .args = eval->args,
                              .count = eval->count,
                              .request = buf_slice(&request)};
    client->pin = to;
    CHECK(router_queue_add(client, &call, (struct target){0})); /* Nothing is pending. */
    router_request_at(client, 0)->is_pin = true;
    buf_close(&request);
}

void router_pin_command(struct eval *eval)
{
    struct session *session = eval->session;
    struct router *router = router_of(eval->core);
    int64_t shard = 0;
    if (!eval_int(eval, 1, &shard)) return;
    if (router_pin_is_set(session) || session_is_upstream(session) || session_is_proxy(session) ||
        session->push != NULL || session->mute != SESSION_REPLIES) {
        eval_error(eval, "ERR KV.ROUTE requires a connection that is not routed yet, and uses "
                         "neither push messages nor CLIENT REPLY");
    } else if (router == NULL && shard == 0) {
        eval_ok(eval);
    } else if (router == NULL || (uint64_t)shard >= SHARDS_MAX ||
               eval->core->sharding->map->shards[shard].state == SHARD_ABSENT) {
        /* This node may not have applied the shard's creation yet. */
        eval_defer_local(eval, readindex_ready(eval->core, &session->head.read) == READINDEX_WAITS,
                         WAIT_READ_INDEX);
        if (eval->is_later) return;
        eval_errorf(eval, "ERR there is no shard %" PRId64 ": see KV.SHARD LIST", shard);
    } else if (session->wait_count > 0) {
        eval_defer_local(eval, true, WAIT_PIPELINE);
    } else {
        const struct bus_address to = {.node = router_replica(router, (uint64_t)shard),
                                       .shard = (uint8_t)shard};
        if (to.node == 0) {
            eval_error(eval, DOWN_TEXT);
            return;
        }
        begin(router_client_of(router, session), eval, to);
    }
}

/* ---- later commands --------------------------------------------------------------------------- */

static bool is_for_replica(const struct call *call)
{
    return call->command->routing == ROUTING_REPLICA || call->command->routing == ROUTING_FEED;
}

/* Like KV.SHARD and KV.MEMBER, these are rejected: a client that has named one shard may not mean all of them. */
static bool changes_users_or_budgets(const struct call *call)
{
    if (call_has(call, SUBCOMMAND_SETS_OPTIONS)) {
        for (uint32_t at = 2; at < call->count; at += 2) {
            const struct slice name = call->args[at];
            if (cluster_options_is_committed(name) || slice_equal_fold(name, "requirepass"))
                return true;
        }
    }
    return call->command->routing == ROUTING_GLOBAL || call_has(call, SUBCOMMAND_CHANGES_USERS);
}

const char *router_pin_refusal(const struct router_client *client, const struct call *call)
{
    if ((call->command->query == QUERY_RANGE || call->command->routing == ROUTING_FEED) &&
        token_is_text(router_split_revision(call)))
        return "ERR a revision token cannot be used after KV.ROUTE";
    if (client->pin.shard == 0 || call->command->kind == COMMAND_TRANSACTION) return NULL;
    if (changes_users_or_budgets(call))
        return "ERR users and budgets apply to all shards: change them on a connection without "
               "KV.ROUTE";
    return NULL;
}

bool router_pin_takes(const struct call *call)
{
    if (call_has(call, SUBCOMMAND_OF_REPLICA) || call->command->kind == COMMAND_TRANSACTION)
        return true;
    if ((call->command->flags & CMD_LOCAL) != 0) return is_for_replica(call);
    if (traits_has(call->command, TRAIT_MANAGES_SCRIPTS) && call_has(call, SUBCOMMAND_LOCAL))
        return false;
    return !global_is_change(call->command, call->args, call->count);
}

bool router_pin_send(struct router_client *client, const struct call *call, struct target target)
{
    if (merge_kind_of(call->command) == MERGE_NONE) {
        if (!router_queue_add(client, call, target)) return false;
        if (merge_is_wait(call->command->merge) && client->pin.shard != 0)
            commandstats_add_routed(client->router->core->commandstats, call->command);
        return true;
    }
    /* The command covers the keys of this shard, whichever slots it owns. */
    struct buf request = {0};
    struct call wrapped = *call;
    routed_put_gather(slice_text(""), call, &request);
    wrapped.request = buf_slice(&request);
    const bool is_sent = router_queue_add(client, &wrapped, target);
    buf_close(&request);
    return is_sent;
}

bool router_pin_collect_diagnostics(struct router_client *client)
{
    char denial[ACCESS_TEXT_SIZE];
    struct session *session = client->session;
    if (client->pin.shard == 0 || !txn_is_open(session) || txn_is_broken(session)) return true;
    if (session_awaits_replies(session)) return false;

    struct txn *txn = session->txn;
    uint32_t *next = &txn->diagnostics.next;
    while (*next < txn->count && !txn->list[*next].is_diagnostic) ++*next;
    if (*next == txn->count) return true;
    /* A transaction that EXEC is about to reject must have no effect, such as that of SLOWLOG RESET. */
    if (txn->diagnostics.replies.size == 0 &&
        txn_denial(client->router->core, session, denial) != NULL)
        return true;

    struct resp_parser parser;
    struct buf request = {0};
    txn_read_queued(txn, &txn->list[(*next)++], &request, &parser);
    const struct call call = {.command = command_find(parser.args[0]),
                              .args = parser.args,
                              .count = parser.arg_count,
                              .request = buf_slice(&request)};
    /* Nothing is pending, so the queue accepts it. */
    CHECK(router_pin_send(client, &call, (struct target){.database = session->database}));
    router_request_at(client, 0)->kind = REQUEST_DIAGNOSTIC;
    resp_parser_close(&parser);
    buf_close(&request);
    return false;
}

void router_pin_receive_diagnostic(struct router_client *client, struct slice reply)
{
    if (!txn_is_open(client->session)) return; /* The client has been killed. */
    txn_add_diagnostic_reply(client->router->core, client->session->txn, reply);
}

void router_pin_reject(struct router_client *client, uint8_t hint)
{
    char text[sizeof OWNERSHIP_WRONG_SHARD " 255"];
    (void)snprintf(text, sizeof text, OWNERSHIP_WRONG_SHARD " %u", hint);
    router_queue_reject(client, text);
}

void router_pin_lose(struct router_client *client)
{
    if (client->route.queue.count > 0 && router_request_at(client, 0)->is_pin)
        router_queue_reject(client, DOWN_TEXT);
    router_disconnect(client);
}

void router_pin_watch(struct router_client *client)
{
    const struct router_upstream *upstream = client->upstreams[client->pin.shard];
    if (upstream != NULL && upstream->pending_count == 0 &&
        channel_state(upstream->channel) != CHANNEL_OPEN)
        router_pin_lose(client);
}
