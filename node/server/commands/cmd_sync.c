#include "node/server/commands/cmd_sync.h"

#include <inttypes.h>

#include "node/commands/access.h"
#include "node/config/config.h"
#include "node/engine/eval.h"
#include "node/runtime/context.h"
#include "node/runtime/logger.h"
#include "node/session/session.h"
#include "node/session/sessions.h"
#include "storage/base/hash.h"

#define UNSENT_SIZE_MAX (256u * KIB)
#define KEEPALIVE_MS 1000u
#define NO_REPLICATION                                                                             \
    "ERR FlashKV does not replicate to Redis: get an RDB file with redis-cli --rdb, or keep a "    \
    "Redis server up to date with kvctl export --follow"

/* ---- REPLCONF ------------------------------------------------------------------------------------------- */

/* @options has bits of enum net_export. Returns false after an error reply. */
static bool set_option(struct eval *eval, struct slice name, struct slice value, uint8_t *options)
{
    if (slice_equal_fold(name, "capa")) {
        if (slice_equal_fold(value, "eof")) *options |= NET_EXPORT_UNSIZED;
    } else if (slice_equal_fold(name, "rdb-only")) {
        if (!slice_equal_fold(value, "1") && !slice_equal_fold(value, "0"))
            return eval_error(eval, "ERR value is out of range, value must between 0 and 1");
    } else if (slice_equal_fold(name, "rdb-filter-only")) {
        if (!slice_equal_fold(value, "functions"))
            return eval_error(eval, "ERR Unsupported rdb-filter-only option: only functions is");
        *options |= NET_EXPORT_FUNCTIONS;
    } else if (!slice_equal_fold(name, "listening-port") && !slice_equal_fold(name, "ip-address")) {
        return eval_error(eval, NO_REPLICATION);
    }
    return true;
}

void cmd_replconf(struct eval *eval)
{
    uint8_t options = eval->session->sync_options;
    if (eval->count % 2 == 0) {
        eval_syntax_error(eval);
        return;
    }
    for (uint32_t i = 1; i < eval->count; i += 2) {
        if (!set_option(eval, eval->args[i], eval->args[i + 1], &options)) return;
    }
    eval->session->sync_options = options;
    eval_ok(eval);
}

/* ---- SYNC ----------------------------------------------------------------------------------------------- */

static const char *refusal_of(const struct core *core, const struct session *session)
{
    if (core->net->export_read == NULL || session->kind != SESSION_CLIENT)
        return "ERR this node cannot send an RDB file: use kvctl export";
    if (session->push != NULL || session->mute != SESSION_REPLIES)
        return "ERR SYNC needs a connection without subscriptions, tracking and CLIENT REPLY";
    return NULL;
}

/* The 40 characters that end the file. A stored value cannot contain them, because the seed is secret. */
static void put_mark(struct eval *eval)
{
    const uint64_t ticket = eval->session->head.acks.ticket;
    for (uint64_t i = 0; i < 5; i++) {
        const uint64_t parts[] = {ticket, i};
        buf_printf(eval->out, "%08" PRIx32,
                   (uint32_t)hash64_seeded(parts, sizeof parts, eval->core->seed));
    }
}

/* Releases the output of a command that goes on. */
static void send_part(struct eval *eval)
{
    session_add_wait(eval->session, (struct session_wait){0});
    sessions_mark_dirty(eval->core, eval->session);
    eval->core->more = true;
}

/* Clients skip empty lines before the reply. */
static void keep_alive(struct eval *eval)
{
    struct head_acks *state = &eval->session->head.acks;
    if (eval->core->now_ms < state->until_ms) return;
    if (state->until_ms != 0) {
        buf_u8(eval->out, '\n');
        send_part(eval);
    }
    state->until_ms = eval->core->now_ms + KEEPALIVE_MS;
}

static void fail(struct eval *eval, const char *message)
{
    logger_write(eval->core, CONFIG_WARN, "rdb_failed", "SYNC of %s has failed: %s",
                 eval->session->address, message);
    /* Within the file, only its missing end can show the failure. */
    if (eval->session->head.acks.is_begun) {
        access_disconnect(eval->core, eval->session);
    } else {
        eval_errorf(eval, "ERR cannot make the RDB file: %s", message);
    }
}

static void transfer(struct eval *eval)
{
    char message[ERR_MESSAGE_SIZE];
    const struct net *net = eval->core->net;
    struct session *session = eval->session;
    struct head_acks *state = &session->head.acks;
    struct slice bytes = {0};
    const bool has_mark = (session->sync_options & NET_EXPORT_UNSIZED) != 0;
    const enum err err = net->export_read(net->context, session->id, session->sync_options,
                                          &state->ticket, &bytes, message);
    if (eval_defer_local(eval, err == ERR_AGAIN || err == ERR_MORE, WAIT_BACKUP)) {
        if (err == ERR_AGAIN && !state->is_begun) keep_alive(eval);
        if (err == ERR_AGAIN) return;
        if (!state->is_begun && has_mark) {
            buf_text(eval->out, "$EOF:");
            put_mark(eval);
            buf_text(eval->out, "\r\n");
        }
        state->is_begun = true;
        buf_append(eval->out, bytes.data, bytes.size);
        send_part(eval);
    } else if (err == OK) {
        if (has_mark) put_mark(eval);
        access_disconnect(eval->core,
                          session); /* A client that expects the later writes must notice. */
    } else {
        fail(eval, message);
    }
}

void cmd_sync(struct eval *eval)
{
    struct session *session = eval->session;
    const char *refusal = refusal_of(eval->core, session);
    if (refusal != NULL) {
        eval_error(eval, refusal);
    } else if (session->wait_count > 0) {
        eval_defer_local(eval, true, WAIT_PIPELINE);
    } else if (session_end(session) - session->sent >= UNSENT_SIZE_MAX) {
        eval_defer_local(eval, true, WAIT_BACKUP);
    } else {
        transfer(eval);
    }
}

void cmd_sync_disconnect(struct core *core, uint64_t id)
{
    struct session *session = sessions_find(core, id);
    if (session != NULL) access_disconnect(core, session);
}

bool cmd_sync_confirm(struct core *core, uint64_t id, uint64_t ticket)
{
    const struct session *session = sessions_find(core, id);
    if (session != NULL && !session->closing && session->head.wait != WAIT_NONE &&
        session->head.acks.ticket == ticket)
        return true;
    cmd_sync_disconnect(core, id);
    return false;
}
