/* mixed_client.c - the connections of the mixed workload: sends pipelines, and records their replies. */
#include <stdio.h>

#include "node/server/core.h"
#include "node/session/session.h"
#include "storage/store_inner.h"
#include "tests/sim/mixed/mixed_inner.h"

#define HEALTHY_PATIENCE_MS 10000u
/* A healthy client also waits for this many disk operations: a simulated disk serves one read at a
 * time, and every attempt of a transaction may read hundreds of elements. */
#define HEALTHY_PATIENCE_READS 2000u
#define PIPELINE_MAX 5u
#define BATCH_COUNT 256u /* A router combines at most this many commands. */
#define REST_MS 1500u    /* A cache must then have been invalidated. */

enum mixed_refusal mixed_client_refusal(const struct resp_node *reply)
{
    static const struct {
        const char *word;
        enum mixed_refusal refusal;
    } errors[] = {{"UNCERTAIN", MIXED_UNCERTAIN},
                  {"CLUSTERDOWN", MIXED_UNAVAILABLE},
                  {"TRYAGAIN", MIXED_UNAVAILABLE},
                  {"LOADING", MIXED_UNAVAILABLE},
                  {"NOSPACE", MIXED_UNAVAILABLE},
                  {"NOSCRIPT", MIXED_UNAVAILABLE},
                  {"Timeout limit was reached", MIXED_UNAVAILABLE},
                  {"OOM ", MIXED_OOM},
                  {"NOPERM", MIXED_DENIED},
                  {"ACL failure", MIXED_DENIED},
                  {"insufficient ACL permissions", MIXED_DENIED},
                  {"ERR unknown command", MIXED_UNKNOWN_COMMAND},
                  {"ERR Unknown Redis command", MIXED_UNKNOWN_COMMAND},
                  {"ERR KV.ONCE inside a transaction", MIXED_FOREIGN_ONCE},
                  {"require cluster version 9", MIXED_NOT_FINALIZED},
                  {"TOOBIG", MIXED_TOO_BIG}};
    for (size_t i = 0; reply->kind == RESP_ERROR && i < sizeof errors / sizeof errors[0]; i++) {
        if (mixed_has_text(reply->text, errors[i].word)) return errors[i].refusal;
    }
    return MIXED_EXECUTED;
}

static void pause_for(struct mixed_client *client, uint64_t ms)
{
    client->due_ms = mixed_now_ms(client->mixed) + ms;
    sim_session_wake_in(client->session, ms);
}

static void disconnect(struct mixed_client *client)
{
    mixed_cache_clear(client);
    sim_session_disconnect(client->session);
    client->next = client->end;
    client->out.size = client->reply_count = 0;
    client->watch = NULL;
    pause_for(client, 1 + mixed_below(client->mixed, 20));
}

static void flush(struct mixed_client *client)
{
    struct sim_session *session = client->session;
    const uint64_t now_ms = mixed_now_ms(client->mixed);
    if (client->out.size > 0)
        buf_shift(&client->out,
                  sim_net_send(session->sim, session->conn, 0, client->out.data, client->out.size));
    sim_session_wake_in(session, client->out.size > 0 ? 1 : client->due_ms - now_ms);
}

uint64_t mixed_client_patience_ms(const struct mixed *mixed)
{
    /* Over slow links, each of a search's four cuts can wait for the longest pause. */
    const uint64_t factor = mixed->features.links != LINKS_FAST ? 2 : 1;
    return factor * HEALTHY_PATIENCE_MS +
           HEALTHY_PATIENCE_READS * mixed->sim->disk_latency_max / 2 / SIM_MS;
}

static void begin_wait(struct mixed_client *client)
{
    client->due_ms = mixed_now_ms(client->mixed) +
                     (client->timeout_ms != 0 ? client->timeout_ms : MIXED_WAIT_MS);
}

static void begin_pipeline(struct mixed_client *client)
{
    struct mixed *mixed = client->mixed;
    client->next = client->end = mixed_op_count(mixed);
    client->progress_ms = mixed_now_ms(mixed);
    client->timeout_ms = mixed->is_overloaded ? MIXED_OVERLOAD_TIMEOUT_MS : 0;
    if (mixed->features.has_impatience && !mixed->is_overloaded && !mixed->is_stopping &&
        mixed_one_in(mixed, 8))
        client->timeout_ms = CHOOSE(mixed, 1, 3, 10, 30, 200);
    begin_wait(client);
}

static bool connect_anywhere(struct mixed_client *client)
{
    mixed_cache_clear(client);
    client->is_tracking = false;
    client->node = mixed_below(client->mixed, client->mixed->sim->node_count);
    client->user = mixed_access_default(client->mixed);
    return sim_session_connect(client->session, client->node);
}

static void authenticate(struct mixed_client *client, const struct mixed_user *user)
{
    char text[32];
    if (user == client->user) return;
    (void)snprintf(text, sizeof text, "AUTH %s any", user->name);
    (void)mixed_request_fixed(client, CHECK_SUCCEEDS, text, 0);
    client->user = user;
}

static void select_database(struct mixed_client *client, uint32_t database)
{
    char text[24];
    (void)snprintf(text, sizeof text, "SELECT %u", database);
    (void)mixed_request_fixed(client, CHECK_SUCCEEDS, text, 0);
    client->database = (uint8_t)database;
}

static void set_up_connection(struct mixed_client *client)
{
    struct mixed *mixed = client->mixed;
    client->connection = mixed_op_count(mixed);
    client->is_worker = mixed_below(mixed, 4) == 0;
    if (client->is_worker)
        (void)mixed_request_fixed(client, CHECK_SUCCEEDS, "CLIENT SETNAME bull:queue", 0);
    client->is_tracking = mixed->features.has_trackers && mixed_one_in(mixed, 3);
    client->protocol = client->is_tracking || mixed_below(mixed, 4) == 0 ? 3 : 2;
    authenticate(client, mixed_access_choose(mixed));
    if (client->protocol == 3) (void)mixed_request_fixed(client, CHECK_SUCCEEDS, "HELLO 3", 0);
    if (client->is_tracking) {
        /* An invalidation that is sent before a reply on another connection then also arrives first. */
        client->session->conn->pipes[1].is_instant = true;
        (void)mixed_request_fixed(client, CHECK_SUCCEEDS, "CLIENT TRACKING ON (BCAST|||)", 0);
    }
    if (mixed_below(mixed, 3) == 0)
        (void)mixed_request_fixed(client, CHECK_SUCCEEDS, "READONLY", 0);
    /* Most clients meet in database 0. */
    select_database(client,
                    mixed_below(mixed, 2) * mixed_below(mixed, mixed->features.database_count));
}

static void add_pipeline(struct mixed_client *client)
{
    char text[MIXED_MESSAGE_SIZE];
    struct mixed *mixed = client->mixed;
    uint32_t left = mixed_below(mixed, 4) == 0 ? 2 + mixed_below(mixed, PIPELINE_MAX - 1) : 1;
    while (left-- > 0 && mixed_request_random(client, STYLE_ANY)->parts[0].check != CHECK_LAST) {
        if (!mixed->features.publishes || mixed_below(mixed, 10) > 0) continue;
        mixed_message_form(mixed, 0, text);
        (void)mixed_request_fixed(client, CHECK_SUCCEEDS, text, 0);
    }
}

static void add_simple_pipeline(struct mixed_client *client)
{
    struct mixed *mixed = client->mixed;
    const enum mixed_style style = CHOOSE(mixed, STYLE_SIMPLE, STYLE_SIMPLE_READ);
    uint32_t left = 2 + mixed_below(mixed, PIPELINE_MAX - 1);
    if (mixed->long_pipelines_left > 0 && mixed_one_in(mixed, 40)) {
        mixed->long_pipelines_left--;
        mixed->sim->counts.mixed_long_pipelines++;
        left = BATCH_COUNT + CHOOSE(mixed, 1, 40, BATCH_COUNT + 10);
    }
    while (left-- > 0) (void)mixed_request_random(client, style);
}

/* All data of a run would fit in the tails of the logs. */
static void evict_tails(const struct sim *sim)
{
    for (const struct sim_node *node = sim->nodes; node < sim->nodes + sim->core_count; node++) {
        struct store *store = node->core != NULL ? core_store(node->core) : NULL;
        if (store == NULL || store_applied_index(store) < store_last_index(store)) continue;
        const uint64_t size_max = store->log.tail.size_max;
        tail_resize(&store->log.tail, 0);
        tail_resize(&store->log.tail, size_max);
    }
}

static void send_next(struct mixed_client *client)
{
    struct mixed *mixed = client->mixed;
    if (mixed->features.is_cold) evict_tails(mixed->sim);
    begin_pipeline(client);
    if (client->session->conn == NULL ||
        (client->watch == NULL && mixed_one_in(mixed, mixed->features.spans_deadlines ? 12 : 60))) {
        if (!connect_anywhere(client)) {
            disconnect(client);
            return;
        }
        client->watch = NULL;
        sim_note(mixed->sim, "operation %u connects to n%u", client->next,
                 client->session->conn->to + 1);
        set_up_connection(client);
    } else if (mixed->features.spans_deadlines) {
        mixed_deadline_add_pipeline(client);
    } else if (mixed->is_overloaded) {
        (void)mixed_request_fixed(client, CHECK_EXACT, "MSET $S $v $N 7 $S $v $D $v $D $v", 0);
    } else if (mixed->constant_keys != 0 && client->watch == NULL && !mixed_one_in(mixed, 3)) {
        mixed_trouble_add_probe(client);
    } else if (client->is_tracking && mixed_one_in(mixed, 3)) {
        pause_for(client, mixed_one_in(mixed, 30) ? REST_MS : mixed_below(mixed, REST_MS / 20));
    } else if (client->watch == NULL && mixed->sim->options.races && mixed_one_in(mixed, 5)) {
        add_simple_pipeline(client);
    } else if (client->watch == NULL && mixed_below(mixed, 30) == 0) {
        client->watch = mixed_request_fixed(client, CHECK_SUCCEEDS, "WATCH $K ($K|)", 0);
    } else {
        add_pipeline(client);
    }
    flush(client);
}

/* A node disconnects a worker instead of reporting an outage to it. */
static void check_worker(struct mixed_client *client, const struct mixed_op *op)
{
    const struct resp_node *reply = client->session->reply.nodes;
    const bool pops = op->wrapper == MIXED_ALONE && op->parts[0].may_block && op->keys != 0;
    if (reply->kind != RESP_ERROR) {
        client->is_worker |= pops;
    } else if ((client->is_worker || pops) && op->keys != 0 &&
               (mixed_has_text(reply->text, "CLUSTERDOWN") ||
                mixed_has_text(reply->text, "UNCERTAIN"))) {
        sim_fail(client->mixed->sim, "a worker's operation %u (%s) gets %.*s", op->id,
                 op->parts[0].command->name, (int)reply->text.size, (const char *)reply->text.data);
    }
}

/* Returns false if the connection must be closed. */
static bool take_reply(struct mixed_client *client)
{
    struct mixed *mixed = client->mixed;
    struct mixed_op *op = mixed_op_at(mixed, client->next);
    const struct sim_session *session = client->session;
    const bool is_error = session->reply.nodes->kind == RESP_ERROR;
    const bool is_queued = op->wrapper == MIXED_MULTI || op->wrapper == MIXED_DISCARD;
    const bool is_last = ++client->reply_count == (is_queued ? op->part_count + 3 : 1);
    /* The error of a command that was not queued says more than the EXECABORT that follows. */
    const bool is_explained = is_error &&
                              mixed_has_text(session->reply.nodes->text, "previous errors");
    check_worker(client, op);
    if ((is_last || is_error) && !is_explained) {
        op->reply.size = 0;
        buf_append(&op->reply, session->text.data, session->reply.size);
    }
    if (!is_last) return true;
    client->reply_count = 0;
    client->next++;
    op->answered_ms = mixed_now_ms(mixed);
    op->answered_position = mixed_position(mixed);
    op->is_uncertain = mixed_client_refusal(session->reply.nodes) == MIXED_UNCERTAIN;
    op->answered_at = mixed->sim->now;
    mixed_cause_collect(mixed, op);
    if (client->is_tracking) mixed_cache_store(client, op);
    if (client->end - op->pipeline_first > BATCH_COUNT) client->progress_ms = op->answered_ms;
    begin_wait(client);
    if (!op->is_uncertain) mixed_order_answered(mixed, op);
    mixed_request_note(mixed, "reply", op, buf_slice(&op->reply));
    return op->parts[0].check != CHECK_LAST && !(op->is_setup && is_error);
}

/* Returns the first operation that awaits its reply. */
static const struct mixed_op *collect_causes(const struct mixed_client *client)
{
    for (uint32_t id = client->next; id < client->end; id++)
        mixed_cause_collect(client->mixed, mixed_op_at(client->mixed, id));
    return mixed_op_at(client->mixed, client->next);
}

static void check_disconnect(struct mixed_client *client)
{
    struct mixed *mixed = client->mixed;
    const struct mixed_op *op = collect_causes(client);
    bool is_exempt = false;
    for (uint32_t id = client->next; id < client->end; id++)
        is_exempt |= MIXED_IS_EXEMPT(mixed, ANOMALY_DISCONNECT, .op = mixed_op_at(mixed, id));
    if (!is_exempt)
        sim_fail(mixed->sim, "operation %u (%s) loses its connection without a cause", op->id,
                 op->parts[0].command->name);
    disconnect(client);
}

static void check_wait(struct mixed_client *client)
{
    struct mixed *mixed = client->mixed;
    const struct mixed_op *op = collect_causes(client);
    const uint64_t waited_ms = mixed_now_ms(mixed) - client->progress_ms;
    if (MIXED_IS_EXEMPT(mixed, ANOMALY_TIMEOUT, .op = op)) {
        disconnect(client);
        return;
    }

    if (waited_ms >= mixed_client_patience_ms(mixed) ||
        !MIXED_IS_EXEMPT(mixed, ANOMALY_DELAY, .op = op))
        sim_fail(mixed->sim, "operation %u (%s) gets no reply for %u ms without a cause", op->id,
                 op->parts[0].command->name, (uint32_t)waited_ms);
    begin_wait(client);
    flush(client);
}

static void abandon(struct mixed_client *client)
{
    struct mixed *mixed = client->mixed;
    sim_note(mixed->sim, "operation %u is abandoned", collect_causes(client)->id);
    for (uint32_t id = client->next; id < client->end; id++) {
        mixed_op_at(mixed, id)->abandoned_ms = mixed_now_ms(mixed);
        mixed_op_at(mixed, id)->has_timed_out = client->timeout_ms >= MIXED_OVERLOAD_TIMEOUT_MS;
    }
    mixed->sim->counts.mixed_abandoned++;
    disconnect(client);
}

static void wake(struct sim_session *session, bool is_timer)
{
    struct mixed_client *client = session->context;
    struct mixed *mixed = client->mixed;
    while ((client->next < client->end || client->is_tracking) &&
           sim_session_receive(session, 0)[0] != 0) {
        if (client->is_tracking && mixed_cache_invalidate(client)) continue;
        if (client->next == client->end) {
            sim_fail(mixed->sim, "a reply has no request: %s", (const char *)session->text.data);
        } else if (!take_reply(client)) {
            disconnect(client);
        } else if (client->next == client->end) {
            pause_for(client, mixed->features.spans_deadlines
                                  ? mixed_deadline_pause_ms(client)
                                  : mixed_below(mixed, mixed->features.think_ms + 1));
        }
    }
    if (session->conn == NULL) mixed_cache_clear(client);
    if (client->next == client->end) {
        if (is_timer && !mixed->is_stopping) send_next(client);
    } else if (session->conn == NULL) {
        mixed->sim->counts.mixed_workers_closed += client->is_worker;
        check_disconnect(client);
    } else if (mixed_now_ms(mixed) >= client->due_ms) {
        (client->timeout_ms != 0 ? abandon : check_wait)(client);
    } else if (is_timer) {
        flush(client);
    }
}

void mixed_client_start_all(struct mixed *mixed)
{
    for (uint32_t i = 0; i < mixed->client_count; i++) {
        struct mixed_client *client = &mixed->clients[i];
        *client = (struct mixed_client){.mixed = mixed, .session = sim_session_create(mixed->sim)};
        client->session->wake = wake;
        client->session->context = client;
        pause_for(client, i);
    }
}

bool mixed_client_are_idle(const struct mixed *mixed)
{
    for (uint32_t i = 0; i < mixed->client_count; i++) {
        if (mixed->clients[i].next < mixed->clients[i].end) return false;
    }
    return true;
}

void mixed_client_resume_all(struct mixed *mixed)
{
    mixed->is_stopping = false;
    for (uint32_t i = 0; i < mixed->client_count; i++) pause_for(&mixed->clients[i], i);
}

/* ---- the end of a run ------------------------------------------------------------------------ */

static void await_replies(struct mixed_client *client)
{
    while (client->next < client->end && !client->mixed->sim->has_failed)
        sim_run_for(client->mixed->sim, 5);
}

static void read_key(struct mixed_client *client, uint32_t key)
{
    static const struct {
        enum mixed_check check;
        const char *text;
    } reads[] = {{CHECK_TTL_MS, "PTTL $k"},
                 {CHECK_EXACT, "GET $k"},
                 {CHECK_EXACT, "JSON.GET $k"},
                 {CHECK_EXACT, "BF.SCANDUMP $k 0"},
                 {CHECK_EXACT, "BF.SCANDUMP $k 1"},
                 {CHECK_EXACT, "LRANGE $k 0 -1"},
                 {CHECK_PAIRS, "HGETALL $k"},
                 {CHECK_TTL_MS, "HPTTL $k FIELDS 4 m0 m1 m2 m4"},
                 {CHECK_UNORDERED, "SMEMBERS $k"},
                 {CHECK_EXACT, "ZRANGE $k 0 -1 WITHSCORES"},
                 {CHECK_EXACT, "XRANGE $k - +"},
                 {CHECK_NO_INTEGERS, "XINFO GROUPS $k"},
                 {CHECK_NO_INTEGERS, "XPENDING $k g - + 1000"}};
    for (size_t i = 0; i < sizeof reads / sizeof reads[0]; i++)
        (void)mixed_request_fixed(client, reads[i].check, reads[i].text, key);
}

static void read_database(struct mixed_client *client, uint32_t database)
{
    struct mixed *mixed = client->mixed;
    const uint32_t first = mixed_op_count(mixed);
    begin_pipeline(client);
    authenticate(client, &mixed->users[MIXED_ADMIN]);
    select_database(client, database);
    (void)mixed_request_fixed(client, CHECK_LISTING, "KEYS *", 0);
    for (uint32_t name = 0; name < MIXED_NAMES; name++) read_key(client, name);
    flush(client);
    await_replies(client);
    struct resp_reply reply = {0};
    for (uint32_t id = first; id < mixed_op_count(mixed); id++) {
        const struct buf *bytes = &mixed_op_at(mixed, id)->reply;
        if (bytes->size == 0 || resp_read(&reply, buf_slice(bytes)) != RESP_OK ||
            mixed_client_refusal(reply.nodes) != MIXED_EXECUTED)
            sim_fail(mixed->sim, "the final read %u fails: %.*s", id, (int)bytes->size,
                     (const char *)bytes->data);
    }
    resp_reply_close(&reply);
}

void mixed_client_finish_all(struct mixed *mixed)
{
    struct mixed_client *reader = &mixed->clients[0];
    for (uint32_t i = 0; i < mixed->client_count; i++) await_replies(&mixed->clients[i]);
    for (uint32_t i = 0; i < mixed->client_count; i++) disconnect(&mixed->clients[i]);
    reader->protocol = 2;
    reader->is_worker = false;
    if (!connect_anywhere(reader))
        sim_fail(mixed->sim, "a node accepts no connection after the faults have ended");
    for (uint32_t i = 0; i < MIXED_DATABASES && !mixed->sim->has_failed; i++)
        read_database(reader, i);
}
