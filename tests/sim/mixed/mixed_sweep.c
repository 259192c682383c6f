/* mixed_sweep.c - a Cluster client that sends SCAN or DBSIZE to every master, while slots and leaders move. In some
 * runs, it sends them in transactions without keys.
 *
 * Like real clients, it reloads the topology only after an error. If no master reports one, the replies are combined
 * into that of a single operation, which the oracle checks like any other scan. */
#include <stdio.h>

#include "storage/base/mem.h"
#include "tests/sim/mixed/mixed_inner.h"

#define FIRST_PORT 7000u
#define PAUSE_MS 100u

struct mixed_sweep {
    struct mixed_client client;                  /* It only records the operations. */
    struct sim_session *sessions[SIM_NODES_MAX]; /* By node. The first has the timer. */
    struct sim_session *asked;                   /* NULL: no reply is due. */
    uint32_t masters;                            /* A bit for each; 0: the topology is unknown. */
    uint32_t left;                               /* Those that have not finished the operation. */
    bool uses_multi;
    uint32_t pending_count; /* Replies to MULTI and to the queued command. */
    struct mixed_op *op;
    struct buf keys;
    uint64_t key_count;
    uint64_t asked_ms;
};

void mixed_sweep_configure(struct sim_node *node)
{
    struct config *config = &node->config;
    (void)snprintf(config->advertise_cluster_client, sizeof config->advertise_cluster_client,
                   "n%u:%u", node->number + 1, FIRST_PORT + node->number);
}

static void pause_sweep(struct mixed_sweep *sweep)
{
    sweep->asked = NULL;
    sim_session_wake_in(sweep->sessions[0], 1 + mixed_below(sweep->client.mixed, PAUSE_MS));
}

/* The operation stays without a reply. */
static void abandon(struct mixed_sweep *sweep)
{
    sweep->masters = 0;
    pause_sweep(sweep);
}

static void ask(struct mixed_sweep *sweep, uint32_t node, const char *line)
{
    struct sim_session *session = sweep->asked = sweep->sessions[node];
    sweep->op->node = node;
    sweep->op->uses_cluster_port = true;
    const bool reconnects = session->conn == NULL || mixed_below(sweep->client.mixed, 10) == 0;
    if (reconnects && !sim_session_connect(session, node)) {
        abandon(sweep);
        return;
    }
    sim_note(session->sim, "sweep: %s to n%u%s", line, node + 1, reconnects ? ", reconnected" : "");
    sweep->asked_ms = mixed_now_ms(sweep->client.mixed);
    sweep->pending_count = sweep->uses_multi && sweep->masters != 0 ? 2 : 0;
    sim_session_send(session, sweep->pending_count > 0 ? "MULTI\r\n%s\r\nEXEC" : "%s", line);
    sim_session_wake_in(sweep->sessions[0], MIXED_WAIT_MS);
}

static void ask_next_master(struct mixed_sweep *sweep, struct slice cursor)
{
    char line[64] = "DBSIZE";
    if (sweep->op->parts[0].check == CHECK_LISTING)
        (void)snprintf(line, sizeof line, "SCAN %.*s COUNT 1000", (int)cursor.size,
                       (const char *)cursor.data);
    ask(sweep, (uint32_t)__builtin_ctz(sweep->left), line);
}

static void begin(struct mixed_sweep *sweep)
{
    struct mixed *mixed = sweep->client.mixed;
    sweep->client.next = mixed_op_count(mixed);
    if (sweep->masters == 0) {
        sweep->op = mixed_request_fixed(&sweep->client, CHECK_ANY, "CLUSTER SLOTS", 0);
        ask(sweep, mixed_below(mixed, mixed->sim->node_count), "CLUSTER SLOTS");
        return;
    }
    sweep->op = mixed_below(mixed, 3) == 0
                    ? mixed_request_fixed(&sweep->client, CHECK_COUNT, "DBSIZE", 0)
                    : mixed_request_fixed(&sweep->client, CHECK_LISTING, "SCAN 0 COUNT 1000", 0);
    sweep->client.out.size = sweep->keys.size = sweep->key_count = 0;
    sweep->left = sweep->masters;
    ask_next_master(sweep, slice_text("0"));
}

static void finish(struct mixed_sweep *sweep)
{
    struct mixed *mixed = sweep->client.mixed;
    struct mixed_op *op = sweep->op;
    mixed_cause_collect(mixed, op);

    if (op->parts[0].check == CHECK_COUNT) {
        resp_put_int(&op->reply, (int64_t)sweep->key_count);
    } else {
        resp_put_array(&op->reply, 2);
        resp_put_text(&op->reply, "0");
        resp_put_array(&op->reply, sweep->key_count);
        buf_append(&op->reply, sweep->keys.data, sweep->keys.size);
    }
    op->answered_ms = mixed_now_ms(mixed);
    op->answered_position = mixed_position(mixed);
    mixed_request_note(mixed, "reply of all masters", op, buf_slice(&op->reply));
    mixed->sim->counts.mixed_sweeps += __builtin_popcount(sweep->masters) > 1;
    pause_sweep(sweep);
}

/* Each range is its first and last slot, and then its nodes, the master first: host, port and more. */
static void take_topology(struct mixed_sweep *sweep, const struct resp_node *reply)
{
    struct sim *sim = sweep->client.mixed->sim;
    for (const struct resp_node *range = reply + 1; range < reply + reply->span;
         range += range->span) {
        const uint64_t node = (uint64_t)range[5].integer - FIRST_PORT;
        if (node >= sim->node_count) {
            sim_fail(sim, "CLUSTER SLOTS names the unknown port %lld", (long long)range[5].integer);
            return;
        }
        sweep->masters |= 1u << node;
    }
    sim_note(sim, "sweep: masters %x", sweep->masters);
    pause_sweep(sweep);
}

static void take_keys(struct mixed_sweep *sweep, const struct resp_node *reply)
{
    const bool is_scan = reply->kind == RESP_ARRAY;
    const struct slice cursor = is_scan ? reply[1].text : slice_text("0");
    sweep->key_count += is_scan ? reply[2].count : (uint64_t)reply->integer;
    for (uint32_t i = 0; is_scan && i < reply[2].count; i++)
        resp_put_bulk(&sweep->keys, reply[3 + i].text);
    if (slice_equal(cursor, slice_text("0"))) sweep->left &= sweep->left - 1;
    if (sweep->left == 0) {
        finish(sweep);
    } else {
        ask_next_master(sweep, cursor);
    }
}

static void give_up(struct mixed_sweep *sweep, enum mixed_anomaly_kind kind, struct slice text)
{
    struct mixed *mixed = sweep->client.mixed;
    mixed_cause_collect(mixed, sweep->op);
    if (!MIXED_IS_EXEMPT(mixed, kind, .op = sweep->op, .text = text))
        sim_fail(mixed->sim, "operation %u of a Cluster client gets %.*s", sweep->op->id,
                 (int)text.size, (const char *)text.data);
    abandon(sweep);
}

/* Whatever delays another client's scan delays this one too, within the same limit. */
static bool may_wait_longer(struct mixed_sweep *sweep)
{
    struct mixed *mixed = sweep->client.mixed;
    mixed_cause_collect(mixed, sweep->op);
    return !sweep->op->causes.has_outage &&
           mixed_now_ms(mixed) - sweep->asked_ms < mixed_client_patience_ms(mixed) &&
           MIXED_IS_EXEMPT(mixed, ANOMALY_DELAY, .op = sweep->op);
}

/* Returns the reply to the command, or NULL if it has not arrived. */
static const struct resp_node *receive(struct mixed_sweep *sweep)
{
    struct sim_session *session = sweep->asked;
    while (sim_session_receive(session, 0)[0] != 0) {
        const struct resp_node *reply = session->reply.nodes;
        if (reply->kind == RESP_ERROR && sweep->pending_count > 0) return reply;
        if (sweep->pending_count == 0)
            return sweep->uses_multi && sweep->masters != 0 && reply->kind == RESP_ARRAY ? reply + 1
                                                                                         : reply;
        sweep->pending_count--;
    }
    return NULL;
}

static void wake(struct sim_session *session, bool is_timer)
{
    struct mixed_sweep *sweep = session->context;
    if (is_timer && sweep->asked == NULL) {
        if (!sweep->client.mixed->is_stopping) begin(sweep);
    } else if (is_timer && may_wait_longer(sweep)) {
        sim_session_wake_in(sweep->sessions[0], MIXED_WAIT_MS);
    } else if (is_timer || (session == sweep->asked && session->conn == NULL)) {
        sim_session_disconnect(sweep->asked);
        give_up(sweep, is_timer ? ANOMALY_TIMEOUT : ANOMALY_DISCONNECT, slice_text("no reply"));
    } else if (session == sweep->asked) {
        const struct resp_node *reply = receive(sweep);
        if (reply == NULL) return;
        if (reply->kind != RESP_ERROR) {
            (sweep->masters == 0 ? take_topology : take_keys)(sweep, reply);
            return;
        }
        sim_note(session->sim, "sweep: %s", (const char *)session->text.data);
        const bool has_more_replies = sweep->pending_count > 0;
        give_up(sweep, ANOMALY_ERROR, reply->text);
        if (has_more_replies) sim_session_disconnect(session);
    }
}

void mixed_sweep_start(struct mixed *mixed)
{
    struct mixed_sweep *sweep = mixed->sweep = mem_zero(sizeof *sweep);
    sweep->client = (struct mixed_client){
        .mixed = mixed, .protocol = 2, .user = mixed_access_default(mixed)};
    /* Until an upgrade is finalized, such a transaction covers all slots. */
    sweep->uses_multi = mixed->sim->options.seed % 4 == 2 && !mixed->sim->is_upgraded;
    for (uint32_t i = 0; i < mixed->sim->node_count; i++) {
        sweep->sessions[i] = sim_session_create(mixed->sim);
        sweep->sessions[i]->uses_cluster_port = true;
        sweep->sessions[i]->wake = wake;
        sweep->sessions[i]->context = sweep;
    }
    pause_sweep(sweep);
}

void mixed_sweep_close(struct mixed *mixed)
{
    struct mixed_sweep *sweep = mixed->sweep;
    if (sweep == NULL) return;
    for (uint32_t i = 0; i < mixed->sim->node_count; i++) sim_session_close(sweep->sessions[i]);
    buf_close(&sweep->client.out);
    buf_close(&sweep->keys);
    mem_free(sweep);
}
