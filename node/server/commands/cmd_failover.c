/* cmd_failover.c - FAILOVER: a leadership transfer in Redis' syntax. It loses no write, even with FORCE. */
#include "node/config/config.h"
#include "node/engine/eval.h"
#include "node/engine/shard.h"
#include "node/replication/cache_warming.h"
#include "node/replication/leader.h"
#include "node/runtime/context.h"

struct failover {
    const struct slice *host; /* NULL: TO was not given. */
    int64_t port, timeout_ms;
    bool is_forced;
};

static bool read_options(struct eval *eval, struct failover *failover)
{
    for (uint32_t at = 1; at < eval->count; at++) {
        const struct slice word = eval->args[at];
        const uint32_t left = eval->count - at - 1;
        if (slice_equal_fold(word, "timeout") && left >= 1 && failover->timeout_ms == 0) {
            if (!eval_int(eval, ++at, &failover->timeout_ms)) return false;
            if (failover->timeout_ms <= 0)
                return eval_error(eval, "ERR FAILOVER timeout must be greater than 0");
        } else if (slice_equal_fold(word, "to") && left >= 2 && failover->host == NULL) {
            failover->host = &eval->args[++at];
            if (!eval_int(eval, ++at, &failover->port)) return false;
        } else if (slice_equal_fold(word, "force") && !failover->is_forced) {
            failover->is_forced = true;
        } else {
            return eval_syntax_error(eval);
        }
    }
    return true;
}

/* Returns whether the target is one of the client listeners that @peer advertises. */
static bool is_target(const struct failover *failover, const struct peer *peer)
{
    for (uint32_t kind = 0; kind < 4; kind++) {
        struct config_address address = {0};
        const char *text = peer_client_address(&peer->identity, (kind & 1) != 0, (kind & 2) != 0);
        (void)config_parse_address(text, &address); /* The port stays 0 if there is no listener. */
        if (address.port != 0 && address.port == failover->port &&
            slice_equal(*failover->host, slice_text(address.host)))
            return true;
    }
    return false;
}

/* Sets *@target to the node id of the new leader, or to 0 for the most up-to-date voter. */
static bool choose_target(struct eval *eval, const struct failover *failover, uint64_t *target)
{
    const struct peers *peers = eval->core->peers;
    const struct peer *named = NULL;
    bool has_voter = false;
    for (uint32_t i = 0; i < peers->count; i++) {
        const struct peer *peer = &peers->list[i];
        if (!peer->is_known) continue;
        has_voter |= peer->is_connected && (peer->votes & PEER_VOTES_NEWEST) != 0;
        if (failover->host != NULL && is_target(failover, peer)) named = peer;
    }
    if (!has_voter) return eval_error(eval, "ERR FAILOVER requires connected replicas.");
    if (failover->is_forced && (failover->timeout_ms == 0 || failover->host == NULL)) {
        return eval_error(eval, "ERR FAILOVER with force option requires both a timeout and target "
                                "HOST and IP.");
    }
    if (failover->host == NULL) return true;
    if (named == NULL)
        return eval_error(eval, "ERR FAILOVER target HOST and PORT is not a replica.");
    if (!named->is_connected) return eval_error(eval, "ERR FAILOVER target replica is not online.");
    if ((named->votes & PEER_VOTES_NEWEST) == 0)
        return eval_error(eval, "ERR this member is a learner: promote it first");
    if (leader_should_await_index(eval->core, named->identity.node_id))
        return eval_error(eval, LEADER_REBUILDING_TEXT);
    *target = named->identity.node_id;
    return true;
}

void cmd_failover(struct eval *eval)
{
    struct failover failover = {0};
    uint64_t target = 0;
    /* A transfer cannot be cancelled: once it runs, the leader executes no command. */
    if (eval->count == 2 && slice_equal_fold(eval->args[1], "abort")) {
        eval_error(eval, "ERR No failover in progress.");
        return;
    }
    if (!read_options(eval, &failover) || !choose_target(eval, &failover, &target)) return;
    cache_warming_transfer(eval->shard, target);
    eval->shard->yielded_term = eval->shard->term;
    /* As for KV.TRANSFER: a reply that waited for a quorum check would be retried on the next leader. */
    eval->promises_nothing = true;
    eval_ok(eval);
}
