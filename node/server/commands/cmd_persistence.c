/* cmd_persistence.c - SAVE, BGSAVE, LASTSAVE, BGREWRITEAOF and SHUTDOWN.
 *
 * A write is on a quorum of disks before it is acknowledged, so a cluster has nothing to save. In redis-server mode,
 * clients save to obtain the RDB file, which the host writes (node/runtime/saves.h). Saving also keeps the data of a
 * server without persistence. */
#include "node/engine/eval.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "node/runtime/logger.h"
#include "node/runtime/saves.h"
#include "node/session/session.h"
#include "storage/store_space.h"

#define IN_PROGRESS "ERR Background save already in progress"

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

static bool is_in_background(const struct saves *saves)
{
    return saves->requested == SAVES_BACKGROUND || saves->running == SAVES_BACKGROUND;
}

/* ERR_AGAIN: the command is deferred. Other errors have a @message. */
static enum err save_and_wait(struct eval *eval, char *message)
{
    struct saves *saves = eval->core->net->saves;
    struct session *session = eval->session;
    uint64_t *ticket = &session->head.acks.ticket;
    if (*ticket == 0) {
        /* The file must include this client's earlier writes. */
        if (eval_defer_local(eval, session->wait_count > 0, WAIT_PIPELINE)) return ERR_AGAIN;
        if (eval_defer_local(eval, saves->is_stopping, WAIT_CLIENT_PAUSE)) return ERR_AGAIN;
        if (!try_save(eval->core->net, message)) return ERR_IO;
        *ticket = saves_request(saves, SAVES_FOREGROUND);
    }
    if (eval_defer_local(eval, saves->ended_number < *ticket, WAIT_BACKUP)) return ERR_AGAIN;
    return saves->error[0] == 0 ? OK : err_say(ERR_IO, message, "%s", saves->error);
}

void cmd_save(struct eval *eval)
{
    char message[ERR_MESSAGE_SIZE];
    const struct saves *saves = eval->core->net->saves;
    if (saves != NULL && eval->session->head.acks.ticket == 0 && is_in_background(saves)) {
        eval_error(eval, IN_PROGRESS);
        return;
    }
    const enum err err = saves != NULL ? save_and_wait(eval, message) : OK;
    if (err == OK) eval_ok(eval);
    if (err != OK && err != ERR_AGAIN) eval_errorf(eval, "ERR %s", message);
}

/* SCHEDULE changes nothing: in Redis it waits for a rewrite of the append-only file, which delays no save here. */
void cmd_bgsave(struct eval *eval)
{
    if (eval->count > 2 || (eval->count == 2 && !slice_equal_fold(eval->args[1], "schedule"))) {
        eval_syntax_error(eval);
        return;
    }
    struct saves *saves = eval->core->net->saves;
    if (saves != NULL && is_in_background(saves)) {
        eval_error(eval, IN_PROGRESS);
        return;
    }
    if (saves != NULL && saves->is_stopping) {
        eval_error(eval, "ERR the server is shutting down");
        return;
    }
    if (!save(eval)) return;
    if (saves != NULL) {
        (void)saves_request(saves, SAVES_BACKGROUND); /* Nobody waits for it. */
        saves->session = eval->session->id;
        saves->position = session_end(eval->session);
        saves->command_count = eval->session->command_count;
        saves->is_muted = eval->session->mute != SESSION_REPLIES;
    }
    resp_put_simple(eval->out, "Background saving started"); /* Clients compare this text. */
}

/* In a cluster, every write acknowledged until now is durable. Clients poll for a change after BGSAVE, so the time must
 * advance, unlike that of the last backup. */
void cmd_lastsave(struct eval *eval)
{
    const struct saves *saves = eval->core->net->saves;
    resp_put_int(eval->out,
                 (int64_t)(saves != NULL ? saves->saved_s : eval_now(eval).wall_ms / 1000));
}

void cmd_bgrewriteaof(struct eval *eval)
{
    if (!save(eval)) return;
    struct saves *saves = eval->core->net->saves;
    if (saves != NULL) saves->is_rewrite_requested = true;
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

    const enum err err = flags.save ? save_and_wait(eval, message) : OK;
    if (err == ERR_AGAIN) return;
    if (err != OK) {
        logger_write(eval->core, CONFIG_WARN, "redis_data", "SHUTDOWN cannot save: %s", message);
        if (!flags.force) {
            eval_error(eval, "ERR Errors trying to SHUTDOWN. Check logs.");
            return;
        }
    }
    session->closing = true;
    const enum net_shutdown how = flags.nosave || err != OK ? NET_SHUTDOWN_NOSAVE
                                  : flags.save              ? NET_SHUTDOWN_SAVE
                                                            : NET_SHUTDOWN_DEFAULT;
    net->shutdown(net->context, session->departure.is_reset ? NULL : session->connection, how);
}
