/* cmd_persistence.c - SAVE, BGSAVE, LASTSAVE, BGREWRITEAOF and SHUTDOWN.
 *
 * A write is on a quorum of disks before it is acknowledged, so there is never anything to write. But redis-server
 * mode without persistence deletes its data when it stops, unless a client has saved it. */
#include "node/engine/eval.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "node/runtime/logger.h"
#include "node/session/session.h"
#include "storage/store_space.h"

static bool try_save(const struct net *net, char *message)
{
    return net->save == NULL || net->save(net->context, message);
}

/* Returns false after an error reply. */
static bool save(struct eval *eval)
{
    char message[ERR_MESSAGE_SIZE];
    return try_save(eval->core->net, message) || eval_errorf(eval, "ERR %s", message);
}

void cmd_save(struct eval *eval)
{
    if (save(eval)) eval_ok(eval);
}

void cmd_bgsave(struct eval *eval)
{
    if (eval->count > 2 || (eval->count == 2 && !slice_equal_fold(eval->args[1], "schedule"))) {
        eval_syntax_error(eval);
        return;
    }
    if (!save(eval)) return;
    resp_put_simple(eval->out, "Background saving started"); /* Clients compare this text. */
}

/* Every write acknowledged until now is durable. Clients poll for a change after BGSAVE, so the time must advance. */
void cmd_lastsave(struct eval *eval)
{
    resp_put_int(eval->out, (int64_t)(eval_now(eval).wall_ms / 1000));
}

void cmd_bgrewriteaof(struct eval *eval)
{
    if (!save(eval)) return;
    store_compact(eval->shard->store);
    resp_put_simple(eval->out, "Background append only file rewriting started");
}

struct shutdown_flags {
    bool nosave, save, now, force, abort;
};

static bool parse_shutdown(const struct eval *eval, struct shutdown_flags *flags)
{
    for (uint32_t i = 1; i < eval->count; i++) {
        if (slice_equal_fold(eval->args[i], "nosave")) {
            flags->nosave = true;
        } else if (slice_equal_fold(eval->args[i], "save")) {
            flags->save = true;
        } else if (slice_equal_fold(eval->args[i], "now")) {
            flags->now = true;
        } else if (slice_equal_fold(eval->args[i], "force")) {
            flags->force = true;
        } else if (slice_equal_fold(eval->args[i], "abort")) {
            flags->abort = true;
        } else {
            return false;
        }
    }
    if (flags->abort) return !flags->nosave && !flags->save && !flags->now && !flags->force;
    return !flags->nosave || !flags->save;
}

/* There are no replicas to wait for, so NOW changes nothing, and there is no time to ABORT. Success has no reply. */
void cmd_shutdown(struct eval *eval)
{
    char message[ERR_MESSAGE_SIZE];
    const struct net *net = eval->core->net;
    struct session *session = eval->session;
    struct shutdown_flags flags = {0};
    if (!parse_shutdown(eval, &flags)) {
        eval_syntax_error(eval);
        return;
    }
    if (flags.abort) {
        eval_error(eval, "ERR No shutdown in progress.");
        return;
    }
    if (net->shutdown == NULL || session_is_proxy(session) || session_is_upstream(session)) {
        eval_error(eval,
                   "ERR SHUTDOWN works only in redis-server mode: send SIGTERM to stop this node");
        return;
    }

    if (flags.save && !try_save(net, message)) {
        logger_write(eval->core, CONFIG_WARN, "redis_data", "SHUTDOWN cannot save: %s", message);
        if (!flags.force) {
            eval_error(eval, "ERR Errors trying to SHUTDOWN. Check logs.");
            return;
        }
    }
    session->closing = true;
    net->shutdown(net->context, session->departure.is_reset ? NULL : session->connection,
                  flags.nosave);
}
