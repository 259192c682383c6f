/* core_client.c - client connections: bytes to commands, and how all of them share a turn and memory. What
 * becomes of a command is in core_dispatch.c, replies leave in core_session.c. */
#include "node/acl/helper_login.h"
#include "node/commands/access.h"
#include "node/commands/command.h"
#include "node/commands/multi/txn.h"
#include "node/commands/prefetch.h"
#include "node/engine/jobs/uploads.h"
#include "node/engine/locks/lock_waiter.h"
#include "node/engine/session_head.h"
#include "node/engine/warm.h"
#include "node/pubsub/push.h"
#include "node/replication/bus/channel.h"
#include "node/replication/forwarding/forward.h"
#include "node/replication/forwarding/proxy.h"
#include "node/server/abandon.h"
#include "node/server/backlog.h"
#include "node/server/commands/cmd_discovery.h"
#include "node/server/core_inner.h"
#include "node/server/output_stall.h"
#include "node/session/buffers.h"
#include "node/session/probe.h"
#include "node/sharding/router/handoff.h"
#include "node/sharding/router/router.h"
#include "node/sharding/router/txn_large.h"
#include "storage/base/mem.h"
#include "node/server/wait_tick.h"

#define TURN_COMMANDS_MAX 512u /* of one session in one turn, so that none starves the others, */
#define TURN_COMMANDS_MIN 16u  /* and as few when many have very many */
#define INPUT_PAUSE_SIZE                                                                           \
    (256u * KIB)                  /* unread input at which reading stops while the session waits */
#define BULKY_MS 2000u            /* for which a proxy gives way to others after a large reply */
#define IDLE_MS 1000u             /* after which a session gives its buffers back, */
#define IDLE_TICK_MAX 512u        /* as do at most this many in one tick */
#define UNSLICED_ARGS_MAX 131072u /* of a command that does not work on keys in slices */
#define ARGUMENT_COST 32u         /* bytes that the parser takes for each argument */
#define PARSE_SIZE (1u * MIB)     /* of one request that are parsed at a time, */
#define PARSE_ARGS 65536u         /* until a turn has parsed this many arguments */
#define UPLOAD_IDLE_MS 30000u     /* after which an upload without its EXEC is dropped */

/* ---- input -------------------------------------------------------------------------------------------- */

/* The commands enforce max-value, because not every argument is a value: RESTORE gets a whole collection as one. */
static struct resp_limits limits_of(const struct core *core)
{
    const uint64_t size = config_request_limit(core->config);
    return (struct resp_limits){.args_max = size / ARGUMENT_COST < COMMAND_ARGS_MAX
                                                ? size / ARGUMENT_COST
                                                : COMMAND_ARGS_MAX,
                                .bulk_max = ARGUMENT_SIZE_MAX,
                                .request_max = size,
                                .inline_max = COMMAND_INLINE_SIZE_MAX};
}

/* Enough to authenticate. */
static const struct resp_limits unauthenticated_limits = {.args_max = 10,
                                                          .bulk_max = UNAUTHENTICATED_SIZE,
                                                          .request_max = 2 * UNAUTHENTICATED_SIZE,
                                                          .inline_max = UNAUTHENTICATED_SIZE};

static bool is_unauthenticated(const struct session *session)
{
    return session->user == NULL && !session_is_proxy(session) && !session_is_upstream(session);
}

static bool may_run(const struct session *session)
{
    if (session->closing) return false;
    if (session->wait_count >= SESSION_PIPELINE_MAX) return false;
    if (session->route != NULL && session->route->is_pipe) return false;
    return !session_is_output_full(session);
}

/* A forwarded request arrives all at once, and may have millions of arguments. */
static NOINLINE enum resp_status parse_some(struct core *core, struct session *session,
                                            const struct resp_limits *limits, struct slice input)
{
    struct resp_parser *parser = &session->parser;
    const uint32_t count = parser->arg_count;
    const bool was_complete = count == parser->args_expected;
    while (parser->arg_count - count < PARSE_ARGS) {
        const uint64_t bulk_size = parser->bulk_expected > 0 ? (uint64_t)parser->bulk_expected : 0;
        const uint64_t size = parser->position + bulk_size + PARSE_SIZE;
        const enum resp_status status = resp_parse(
            parser, limits, slice_of(input.data, size < input.size ? size : input.size));
        /* Completing the request and checking its keys both take time for each argument. */
        if (status == RESP_OK && !was_complete && parser->arg_count > UNSLICED_ARGS_MAX) break;
        if (status != RESP_MORE || size >= input.size) return status;
    }
    sessions_mark_ready(core, session);
    core->more = true;
    return RESP_MORE;
}

static enum resp_status parse(struct core *core, struct session *session,
                              const struct resp_limits *limits, struct slice input)
{
    struct preparse *preparse = &session->preparse;
    if (preparse->left == 0 || !preparse_take(preparse, &session->parser, limits, input))
        return input.size > PARSE_SIZE ? parse_some(core, session, limits, input)
                                       : resp_parse(&session->parser, limits, input);
    core->stats.preparsed_total++;
    return RESP_OK;
}

/* Requests the memory that the next commands will need: of @session, and of those in @work behind it. */
static NOINLINE void look_ahead(struct core *core, struct session *session, const struct list *work)
{
    struct warm warm; /* It is large, and only what is counted is read. */
    const struct list *next = work->next;
    warm.database = session->database;
    warm.count = 0;
    core_state_of(core)->guessed_count = 0;
    core_state_of(core)->guesses.count = 0;
    if (!shard_ready(core->shard)) return;
    for (uint32_t i = 0; i < WARM_MAX; i++) {
        const struct slice input = session_input_bytes(session);
        struct slice preparse = {0};
        if (session->preparse.left > 0) preparse = preparse_find(&session->preparse, input.size);
        if (!(preparse.size > 0 ? warm_look_preparse(&warm, input, preparse)
                                : warm_look(&warm, input)))
            break;
        if (next == work) break;
        session = LIST_ITEM(next, struct session, ready);
        next = next->next;
    }
    warm_fetch(&warm, core->shard->store, &core_state_of(core)->guesses);
    core->shard->guess_space = core_state_of(core)->guesses.space;
}

/* Before each command. */
static void guess_key(struct core *core, struct session *session, const struct list *work)
{
    if (core_state_of(core)->guessed_count == WARM_MAX) look_ahead(core, session, work);
    const uint32_t at = core_state_of(core)->guessed_count++;
    core->shard->guess = at < core_state_of(core)->guesses.count
                             ? core_state_of(core)->guesses.entries[at]
                             : NULL;
}

/* ---- what is on its way to other nodes' clients ------------------------------------------------------------- */

static void add_load(struct core *core, const struct session *session, uint64_t size)
{
    if (!session_is_proxy(session)) return;
    const struct peer *peer = peers_find(core->peers, session->proxy.origin_node);
    if (peer == NULL) return;
    core->proxies->load[peer - core->peers->list] += size < CORE_REPLY_SHARE_SIZE
                                                         ? size
                                                         : CORE_REPLY_SHARE_SIZE;
    core->proxies->size[peer - core->peers->list] += size;
}

/* False: there is nothing to add. */
static bool add_unread(struct core *core, const struct session *proxy)
{
    const uint64_t unread = session_end(proxy) - proxy->sent + proxy->proxy.answered_bytes -
                            proxy->proxy.credit + proxy->unread.admitted;
    const struct peer *peer = peers_find(core->peers, proxy->proxy.origin_node);
    /* What one leaves short of a credit means nothing. */
    if (peer == NULL || unread < 2 * OUTPUT_LIMIT_LARGE_SIZE) return false;
    core->proxies->unread[peer - core->peers->list] += unread;
    return true;
}

static NOINLINE void measure_loads(struct core *core)
{
    for (uint32_t i = 0; i < core->peers->count; i++) {
        core->proxies->load[i] = peer_queued(&core->peers->list[i]);
        core->proxies->size[i] = 0;
        core->proxies->unread[i] = 0;
    }
    LIST_EACH(struct session, proxy, &core->proxies->all, all) {
        if (!proxy->unread.is_measured) return; /* Thousands of idle ones may follow. */
        add_load(core, proxy, session_end(proxy) - proxy->sent);
        if (add_unread(core, proxy) || proxy->wait_count > 0) continue;
        proxy->unread.is_measured = false;
        list_remove(&proxy->all);
        list_append(&core->proxies->all, &proxy->all);
    }
}

/* Only a proxy that runs gets replies. */
static NOINLINE void begin_measuring(struct core *core, struct session *proxy)
{
    if (proxy->unread.is_measured) return;
    proxy->unread.is_measured = true;
    list_remove(&proxy->all);
    list_append(core->proxies->all.next, &proxy->all); /* Before the first one. */
}

/* Hundreds of clients of one follower, each with a moderate share, are more than one connection holds. */
static bool is_loaded(struct core *core, const struct session *session)
{
    if (!session_is_proxy(session)) return false;
    const struct peer *peer = peers_find(core->peers, session->proxy.origin_node);
    if (peer == NULL) return false;
    /* Sessions with large replies get half the limit; otherwise a small request would wait behind all their replies. */
    const bool is_bulky = core->now_ms < session->unread.bulky_ms;
    const uint64_t load_max = config_buffer_limit(core->config, CORE_FORWARD_SHARE_SIZE) /
                              (is_bulky ? 2 : 1);
    if (core->proxies->load[peer - core->peers->list] >= load_max) return true;

    /* On a small node, a single reply can exceed this limit. The others go on while one more of that kind would fit. */
    const uint64_t size = core->proxies->size[peer - core->peers->list];
    if (size < config_buffer_limit(core->config, CORE_REPLIES_SIZE_MAX)) return false;
    return is_bulky || size >= CORE_REPLIES_SIZE_MAX ||
           !memory_is_available(core->shard, shard_reply_limit(core->shard));
}

/* A command has become another one. A transaction ends with EXEC: what it was is a command like any other. False: it
 * is large or needs a probe, and continues in run_large(). */
static NOINLINE bool succeed(struct core *core, struct session *session)
{
    struct buf request = {0};
    if (core->successor.size > 0) {
        session_unread(session, &core->successor);
        return true;
    }
    session->exec = (struct session_exec){0};
    if (txn_is_large(session) || txn_needs_probe(session)) {
        txn_large_begin(session);
        sessions_mark_ready(core, session);
        return false;
    }
    txn_request(core, session, &request);
    txn_drop(core, session);
    session_unread(session, &request);
    return true;
}

/* What comes is no command: the reason is the last thing that is answered. */
static COLD void break_off(struct core *core, struct session *session)
{
    core->stats.protocol_errors_total++;
    if (session_awaits_replies(session)) return; /* Its turn has not come yet. */
    core_reply_error(session, session->parser.error);
    errors_count(core, slice_text(session->parser.error));
    session->closing = true;
    sessions_mark_dirty(core, session);
}

/* The first command exceeded a size limit. It was read and discarded, so the connection stays in sync. */
static COLD void refuse_big(struct core *core, struct session *session)
{
    static const enum session_answer answers[] = {[RESP_FITS] = SESSION_ASK,
                                                  [RESP_LONG_ARG] = SESSION_LONG_ARG,
                                                  [RESP_MANY_ARGS] = SESSION_MANY_ARGS,
                                                  [RESP_LONG_REQUEST] = SESSION_LONG_REQUEST};
    const enum session_answer answer = answers[session->parser.too_big];
    const uint64_t end = session_end(session);
    const uint32_t waits = session->wait_count;
    const uint32_t forwards = session->forward.queue.count;
    txn_break(session);
    if (session_is_forwarding(session)) {
        forward_refuse(session, answer);
    } else if (session_is_routing(session)) {
        router_refuse(session, answer);
    } else {
        const char *denial = users_are_unknown(core->users) ? ACCESS_BEHIND_TEXT
                                                            : ACCESS_NOAUTH_TEXT;
        const char *error = session->user == NULL ? denial : pending_answer_text(answer);
        core_reply_error(session, error);
        errors_count(core, slice_text(error));
    }
    if (session->mute != SESSION_REPLIES) core_drop_replies(session, end, waits, forwards);
    if (session->mute == SESSION_SKIPS_NEXT) session->mute = SESSION_REPLIES;
}

/* Runs or refuses a request that is not within the usual limits. */
static COLD enum core_result run_unusual(struct core *core, struct session *session,
                                         struct slice request)
{
    struct resp_parser *parser = &session->parser;
    if (!parser->too_big) {
        if (parser->arg_count == 0) return CORE_DONE;
        const struct command *command = call_find_command(session, parser->args[0]);
        if (command != NULL && command->kind != COMMAND_WATCH &&
            (command->flags & (CMD_LOCAL | CMD_SUBCOMMANDS)) == 0)
            return core_run(core, session, parser->args, parser->arg_count, request);
        parser->too_big = RESP_MANY_ARGS;
    }
    refuse_big(core, session);
    return CORE_DONE;
}

/* After a command: the turn has done enough, or others wait for what it wrote. */
static bool gives_way(const struct core *core)
{
    return work_pubsub_is_spent(&core->shard->work) || work_is_spent(&core->shard->work) ||
           !list_empty(&core->blocking->signalled);
}

/* Call before the request at the head of the input is consumed. A client's command counts when it is first accepted,
 * and not again in another form, on a retry or in the shard that it is routed to. */
static void count_command(struct core *core, struct session *session)
{
    session->command_count++;
    core->stats.executed_total++;
    if (!session_is_trusted(session)) {
        counters_add_commands(&core->stats, 1);
        if (session->client.handoff != NULL) session->client.handoff->request_count++;
    } else if (core->shard->id != 0 && !session_has_socket(session) &&
               session_is_upstream(session) && !probe_owns(session)) {
        counters_add_commands(&core->stats, 1); /* Only for this replica's own INFO. */
    }
}

/* A job whose slice has ended while it was requesting values goes on to request the others. */
static bool waits_for_disk(const struct head *head)
{
    return fetch_waits(head->fetch) &&
           (head->task.job == NULL || job_wait(head->task.job) != WAIT_RUNNING);
}

/* Runs what the session's input holds, at most @commands_max; @work has those whose turn is next. True: it has more
 * that could run at once. */
static bool run_session(struct core *core, struct session *session, const struct list *work,
                        uint32_t commands_max)
{
    const struct resp_limits limits = limits_of(core);
    struct resp_parser *parser = &session->parser;
    if (session->head.wait == WAIT_CLIENT_PAUSE ||
        (session->head.lock != NULL && kvlock_sleeps(session)))
        return false;
    if (session->head.fetch != NULL && waits_for_disk(&session->head)) {
        sessions_mark_ready(core, session);
        return false;
    }
    for (uint32_t i = 0; i < commands_max; i++) {
        if (session_input(session) == 0) session->begun_ms = 0;
        if (!may_run(session) || session_input(session) == 0) return false;
        if (is_loaded(core, session)) {
            sessions_mark_ready(core, session);
            return false;
        }
        const uint64_t end = session_end(session);
        guess_key(core, session, work);
        const struct slice input = session_input_bytes(session);
        const enum resp_status status = parse(
            core, session, is_unauthenticated(session) ? &unauthenticated_limits : &limits, input);
        if (session->client.handoff != NULL && !handoff_admits(core, session, status)) return false;
        if (status == RESP_MORE) {
            if (session->begun_ms == 0) session->begun_ms = core->now_ms;
            return false;
        }
        if (status == RESP_DROP) {
            session_consume(session, parser->position);
            continue;
        }
        if (status == RESP_BAD) {
            break_off(core, session);
            return false;
        }
        const uint64_t size = parser->position;
        const struct slice request = slice_of(input.data, size);
        const enum core_result result = parser->too_big ||
                                                parser->arg_count - 1 >= UNSLICED_ARGS_MAX
                                            ? run_unusual(core, session, request)
                                            : core_run(core, session, parser->args,
                                                       parser->arg_count, request);
        if (result == CORE_LATER) {
            wait_state_record(session, core->now_ms);
            /* An array stays parsed: one with very many arguments may come back many times. */
            if (parser->is_inline) resp_parser_next(parser);
            if (!blocking_sleeps(session) && !session_is_routing(session) && !session->is_parked)
                sessions_mark_ready(core, session);
            return false;
        }
        session->begun_ms = 0;
        if (session->unread.asked_ms + session->unread.admitted > 0)
            output_limit_replied(core, session);
        add_load(core, session, session_end(session) - end);
        count_command(core, session);
        work_charge(&core->shard->work,
                    1 + parser->arg_count / WORK_ARGS_PER_COMMAND +
                        (size + session_end(session) - end) / WORK_BYTES_PER_COMMAND);
        session_consume(session, size);
        resp_parser_next(parser);
        if (result == CORE_EXEC && !succeed(core, session)) return true;
        /* Who has had its turn to read goes behind those that wait for theirs. */
        if (size > INPUT_PAUSE_SIZE) list_remove(&session->large_input);
        if (gives_way(core)) break;
    }
    if (session_input(session) == 0) return false;
    sessions_mark_ready(core, session);
    return true;
}

/* One step of a large transaction's EXEC, in place of run_session(). */
static NOINLINE bool run_large(struct core *core, struct session *session, const struct list *work)
{
    const uint64_t count = session->command_count;
    const enum txn_step step = txn_large_step(core->shard, session);
    if (step == TXN_STEP_WAITS) return false;
    if (step == TXN_STEP_RUNS) {
        (void)run_session(core, session, work, 1); /* The next step decides whether it has more. */
        if (session->command_count == count) return false;
        txn_large_ran(core, session);
    }
    work_charge(&core->shard->work, WORK_COMMANDS / 2);
    sessions_mark_ready(core, session);
    core->more = true;
    return false;
}

/* ---- what all connections ask -------------------------------------------------------------------------------- */

/* Thousands of connections cannot each have INPUT_PAUSE_SIZE. */
static bool is_short_of_memory(const struct core *core)
{
    return core->sessions->request_size > config_buffer_limit(core->config, UINT64_MAX);
}

static void count_requests(struct core *core, struct session *session)
{
    /* Bytes of commands that were taken from the socket and are not answered, or not even whole. */
    uint64_t size = session_input(session) + pending_size(&session->forward.queue) +
                    session->local_replies.records.size - session->backlog_size;
    if (session->route != NULL && session->route->wait == ROUTE_RUNS)
        size += pending_size(&session->route->queue);
    core->sessions->request_size += size - session->request_counted;
    session->request_counted = size;
    /* Nobody waits for one that waits until its client reads. */
    if (size <= SESSIONS_CROWDED_SIZE || (size <= INPUT_PAUSE_SIZE && !is_short_of_memory(core)) ||
        !may_run(session)) {
        list_remove(&session->large_input);
    } else if (list_empty(&session->large_input)) {
        list_append(&core->sessions->large_inputs, &session->large_input);
    }
}

/* All connections together hold more than they may: those that hold much stop reading. One of them goes on, the first,
 * or nobody could ever finish a command; so a single command may be larger than the bound. It does not count, or one
 * slow sender would stop all others. */
static bool is_over(const struct core *core, const struct session *session)
{
    if (list_empty(&session->large_input)) return false;
    /* Its router has bounded the input already, and may be the connection that all others wait for. */
    if (session_is_upstream(session) && core->shard->id == 0) return false;
    /* Forwarded commands complete without further input, so even the first connection can wait for them. */
    if (core->sessions->large_inputs.next == &session->large_input)
        return is_short_of_memory(core) &&
               forward_large_size(core) > core->config->max_inflight_size;
    const struct session *first = LIST_ITEM(core->sessions->large_inputs.next, struct session,
                                            large_input);
    return core->sessions->request_size - first->request_counted > core->config->max_inflight_size;
}

static NOINLINE void apply_backpressure(struct core *core, struct session *session)
{
    const bool must_read = backlog_update(core, session);
    count_requests(core, session);
    const bool blocked = !must_read &&
                         (!list_empty(&session->ready) || !may_run(session) ||
                          session->head.lock != NULL || session_is_routing(session) ||
                          session->head.blocked != NULL || session->head.wait == WAIT_CLIENT_PAUSE);
    uint64_t input_max = sessions_crowd(core, session) ? SESSIONS_CROWDED_SIZE : INPUT_PAUSE_SIZE;
    if (session->user == NULL) input_max = UNAUTHENTICATED_SIZE;
    const bool pause = (blocked && session_input(session) >= input_max) ||
                       (!must_read && is_over(core, session));
    if (pause == session->paused) return;
    if (!pause && session_input(session) > input_max / 2 && blocked) return;
    session->paused = pause;
    if (pause && session_has_socket(session)) core->stats.paused_total++;
    if (!session_is_upstream(session)) {
        if (!session->departure.is_reset)
            core->net->client_pause(core->net->context, session->connection, pause);
    } else if (session->client.handoff != NULL) {
        handoff_pause(core, session, pause);
    } else if (!pause) {
        channel_notify(session->connection);
    }
}

/* A session that waits with a lot of input stops reading from its socket: the sender feels it. */
static NOINLINE void regulate(struct core *core, struct session *session)
{
    STATIC_CHECK(SESSIONS_CROWDED_SIZE <= UNAUTHENTICATED_SIZE,
                 "less input than this never pauses");
    if (session_is_proxy(session)) return;
    const uint64_t size = session_input(session) + session->forward.queue.bytes.size;
    if (size < SESSIONS_CROWDED_SIZE && session->backlog_size == 0 && !session->paused) {
        count_requests(core, session);
    } else {
        apply_backpressure(core, session);
    }
}

/* Until its turn comes a socket may give a megabyte, and so may each of a thousand. */
void core_note_input(struct core *core, struct session *session)
{
    const struct resp_parser *parser = &session->parser;
    if (session->user == NULL) regulate(core, session);
    if (session_input(session) < SESSIONS_CROWDED_SIZE) return;
    /* A large argument is of no use before it is whole: is_over() bounds those. */
    if (parser->bulk_expected >= (int64_t)INPUT_PAUSE_SIZE && !is_short_of_memory(core)) return;
    if (sessions_crowd(core, session)) regulate(core, session);
}

/* Those who wait for others to hold less. */
static void regulate_large_inputs(struct core *core)
{
    LIST_EACH(struct session, session, &core->sessions->large_inputs, large_input)
        regulate(core, session);
}

/* How many commands each may run so that all have their turn, whoever sent thousands. */
static uint32_t share_of_each(const struct list *work)
{
    uint32_t count = 1;
    const struct list *at = work->next->next;
    for (; at != work && count < WORK_COMMANDS / TURN_COMMANDS_MIN; at = at->next) count++;
    const uint32_t share = WORK_COMMANDS / count;
    return share < TURN_COMMANDS_MAX ? share : TURN_COMMANDS_MAX;
}

/* Who did not come to it in this turn is first in the next one. */
static void put_off(struct core *core, struct list *work)
{
    if (list_empty(work)) return;
    core->more = true;
    work->prev->next = core->sessions->ready.next;
    core->sessions->ready.next->prev = work->prev;
    core->sessions->ready.next = work->next;
    work->next->prev = &core->sessions->ready;
}

/* Call after a session that has missed was served. */
static NOINLINE void prefetch(struct core *core, struct session *session)
{
    const struct resp_limits limits = limits_of(core);
    if (session_input(session) == 0) {
        if (!txn_is_open(session)) prefetch_window_close(session);
    } else if (fetch_waits(session->head.fetch) && !session->closing) {
        prefetch_input(core->shard, session, &limits);
    }
}

/* As run_session(), and sees to its replies. */
static FLATTEN NOINLINE bool serve(struct core *core, struct session *session,
                                   const struct list *work, uint32_t commands_max)
{
    list_remove(&session->ready);
    session->is_parked = false;
    core->serving = session;
    const uint64_t end = session_end(session);
    const bool is_timed = session->is_followed ||
                          (session_is_proxy(session) && session->work_ns == 0 &&
                           --core->stages->reads.left == 0);
    const uint64_t count = session->command_count;
    const uint64_t begun_ns = is_timed ? stages_now(core) : 0;
    if (session->route != NULL) router_serve(session);
    const bool has_more = session->txn != NULL && txn_large_is_running(session)
                              ? run_large(core, session, work)
                              : run_session(core, session, work, commands_max);
    if (((uintptr_t)session->head.fetch | (uintptr_t)session->prefetch) != 0)
        prefetch(core, session);
    if (is_timed || session->is_followed)
        stages_served(core, session, begun_ns, session->command_count != count);
    sessions_mark_waiting(core, session);
    if (session_is_proxy(session)) {
        begin_measuring(core, session);
        if (session_end(session) >= end + OUTPUT_LIMIT_LARGE_SIZE)
            session->unread.bulky_ms = core->now_ms + BULKY_MS;
        /* Replies that wait for nothing leave at once. */
        proxy_release(core, session, core->shard->retired_seen, core->shard->confirmed_seen);
    } else if (session_end(session) != end || session->is_eof) {
        sessions_mark_dirty(core, session);
    }
    regulate(core, session);
    if (has_more) core->more = true;
    return has_more;
}

/* Those who wait for elements that have come take them before anybody else can. */
static void serve_blocked(struct core *core, const struct list *work)
{
    for (struct session *next = blocking_next(core); next != NULL; next = blocking_next(core)) {
        if (may_run(next)) {
            (void)serve(core, next, work, 1); /* What it sent behind that waits for its turn. */
        } else {
            blocking_dequeue(next->head.blocked);
        }
    }
}

/* Its share of the turn, with the clients in between that its commands have woken. */
static void serve_share(struct core *core, struct session *session, const struct list *work,
                        uint32_t share)
{
    const uint64_t end = session->command_count + share;
    bool has_more = true;
    while (has_more && session->command_count < end && !work_is_spent(&core->shard->work)) {
        has_more = serve(core, session, work, (uint32_t)(end - session->command_count));
        if (list_empty(&core->blocking->signalled)) return;
        serve_blocked(core, work);
    }
}

/* The list is taken over as a whole: sessions that become ready meanwhile wait for the next turn. */
static void take_ready(struct core *core, struct list *work)
{
    list_append(&core->sessions->ready, work);
    list_remove(&core->sessions->ready);
}

static NOINLINE void serve_ready(struct core *core, bool is_signalled)
{
    struct list work;
    struct list
        served; /* Proxies that have filled the link to their node. They go behind those that found it full. */
    list_init(&served);
    take_ready(core, &work);
    core_state_of(core)->guessed_count = WARM_MAX;
    work_begin_commands(&core->shard->work, core->shard->retired_effects);
    if (core->proxies->count > 0) measure_loads(core);
    if (is_signalled) serve_blocked(core, &work);
    const uint32_t share = share_of_each(&work);
    while (!list_empty(&work) && !work_is_spent(&core->shard->work)) {
        struct session *session = LIST_ITEM(work.next, struct session, ready);
        const uint64_t count = session->command_count;
        serve_share(core, session, &work, share);
        if (list_empty(&session->ready) || session->is_parked || session->command_count == count ||
            !is_loaded(core, session))
            continue;
        list_remove(&session->ready);
        list_append(&served, &session->ready);
    }
    /* NOLINTNEXTLINE(clang-analyzer-security.ArrayBound): the node is a field of the session. */
    LIST_EACH(struct session, proxy, &served, ready) {
        list_remove(&proxy->ready);
        list_append(&core->sessions->ready, &proxy->ready);
    }
    core->serving = NULL;
    put_off(core, &work);
    regulate_large_inputs(core);
    core->shard->guess = NULL; /* Entries are applied next. */
}

bool core_serve_clients(struct core *core)
{
    const bool is_signalled = !list_empty(&core->blocking->signalled);
    if (core->stage >= CORE_CLOSING || (list_empty(&core->sessions->ready) && !is_signalled))
        return false;
    serve_ready(core, is_signalled);
    return true;
}

/* ---- timeouts ------------------------------------------------------------------------------------------ */

static bool is_overdue(const struct core *core, const struct session *session)
{
    const struct config *config = core->config;
    const uint64_t now = core->now_ms;
    if (session->head.wait == WAIT_CLIENT_PAUSE || session_is_upstream(session) ||
        session_is_routing(session))
        return false;
    if (session->begun_ms != 0 && !session->paused && list_empty(&session->ready) &&
        now - session->begun_ms >= config->handshake_timeout_ms &&
        now - session->active_ms >= config->handshake_timeout_ms) {
        return true; /* A command was begun and no more of it came. */
    }
    if (wait_is_delay(session->wait.sampled)) return false;
    if (session->head.wait == WAIT_BACKUP || login_is_helper(session)) return false;
    /* It waits to be told something. */
    if (push_is_used(session) || push_is_monitor(session->push)) return false;
    if (config->idle_timeout_ms == 0 || session->wait_count > 0 || session_is_forwarding(session) ||
        blocking_is_blocked(session)) {
        return false;
    }
    return now - session->active_ms >= config->idle_timeout_ms;
}

/* It waits, perhaps for ever, and its client has gone. */
static bool is_forsaken(const struct session *session)
{
    /* A pop ends by itself then: an element that is on its way is still sent. */
    if (session->head.blocked != NULL) return session->closing;
    if (session_route_wait(session) != ROUTE_RUNS)
        return session->closing || (session->is_eof && session_route_wait(session) != ROUTE_POPS);
    return session->is_eof && blocking_is_blocked(session);
}

/* True: it gave buffers back. */
static bool trim_idle(const struct core *core, struct session *session)
{
    if (core->now_ms - session->active_ms < IDLE_MS) return false;
    if (session->in.capacity + session->out.capacity + session->parser.arg_capacity == 0)
        return false;
    return buffers_reclaim(session, 0);
}

static void drop_stale_uploads(struct core *core)
{
    for (struct upload *upload = core->shard->jobs.uploads, *next; upload != NULL; upload = next) {
        const struct session *sender = sessions_find(core, upload->session_id);
        next = upload->next;
        LIST_EACH(const struct session, proxy, &core->proxies->all, all) {
            if (proxy->id == upload->session_id) sender = proxy;
        }
        const bool is_used = sender != NULL && (session_input(sender) > 0 ||
                                                core->now_ms - sender->active_ms < UPLOAD_IDLE_MS);
        if (!is_used) uploads_drop(&core->shard->jobs, upload->session_id);
    }
}

static bool holds_no_request(const struct session *session)
{
    return session->request_counted + session->backlog_size + session_input(session) == 0 &&
           !session->paused && !session_awaits_replies(session);
}

void core_tick_clients(struct core *core)
{
    const bool is_led = shard_ready(core->shard) || leader_peer(core) != NULL;
    bool is_first = true;
    uint32_t trimmed = 0;
    wait_tick(core);
    LIST_EACH(struct session, proxy, &core->proxies->all, all) {
        if (trimmed < IDLE_TICK_MAX && trim_idle(core, proxy)) trimmed++;
        prefetch_window_tick(proxy, core->now_ms);
    }
    LIST_EACH(struct session, session, &core->sessions->all, all) {
        if (trimmed < IDLE_TICK_MAX && trim_idle(core, session)) trimmed++;
        prefetch_window_tick(session, core->now_ms);
        if (!holds_no_request(session)) regulate(core, session);
        /* A client whose commands bypass this core may have become a worker. */
        if (session_is_routing(session) && session->route->is_pipe)
            (void)workers_include(&core->relay->workers, session);
        /* What a connection waited for the last leader does not count when the next one is lost. */
        if (is_led) session->parked_ms = 0;
        if (is_overdue(core, session) || is_forsaken(session)) {
            core->stats.idle_closed++;
            cmd_client_close(core, session);
        } else if (!session_is_upstream(session)) { /* Its router watches the client. */
            output_stall_tick(core, session, &is_first);
        }
    }
    drop_stale_uploads(core);
    backlog_tick(core);
    abandon_tick(core);
    lock_waiter_tick(core->shard);
}
