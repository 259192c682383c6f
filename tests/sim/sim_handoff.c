#include "tests/sim/sim_handoff.h"

#include "storage/base/check.h"
#include "storage/base/mem.h"
#include "tests/sim/sim.h"

static bool is_open(const struct sim_handoff *handoff)
{
    return handoff->conn->handoff == handoff && handoff->conn->is_open[1];
}

static void destroy(struct sim_handoff **link)
{
    struct sim_handoff *handoff = *link;
    *link = handoff->next;
    if (handoff->conn->handoff == handoff) handoff->conn->handoff = NULL;
    buf_close(&handoff->input);
    mem_free(handoff);
}

static bool lend(void *context, void *connection, uint8_t id, uint64_t ticket, const uint8_t *input,
                 uint64_t size)
{
    const struct sim_node *first = context;
    struct sim_node *borrower = sim_core(first->sim, id, first->number);
    struct sim_conn *conn = connection;
    CHECK(!conn->is_lent);
    if (borrower == NULL || borrower->core == NULL) return false;
    conn->is_lent = true;
    conn->handoff = mem_alloc(sizeof *conn->handoff);
    *conn->handoff = (struct sim_handoff){
        .next = borrower->host.handoffs, .borrower = borrower, .conn = conn, .ticket = ticket};
    buf_append(&conn->handoff->input, input, size);
    borrower->host.handoffs = conn->handoff;
    sim_wake(first->sim, borrower->id);
    return true;
}

static void reclaim(void *context, void *connection)
{
    const struct sim_node *first = context;
    struct sim_conn *conn = connection;
    CHECK(conn->is_lent);
    if (conn->handoff != NULL) CHECK(conn->handoff->session == NULL);
    conn->is_lent = false;
    conn->handoff = NULL;
    sim_net_resume(first->sim, conn);
}

static uint64_t send_bytes(void *context, void *connection, const uint8_t *data, uint64_t size)
{
    const struct sim_handoff *handoff = connection;
    return is_open(handoff) ? sim_net_reply(context, handoff->conn, slice_of(data, size)) : size;
}

static void pause_input(void *context, void *connection, bool is_paused)
{
    const struct sim_node *node = context;
    struct sim_handoff *handoff = connection;
    handoff->is_paused = is_paused;
    if (!is_paused && is_open(handoff)) sim_net_resume(node->sim, handoff->conn);
}

static void release(void *context, void *connection, struct buf *unsent)
{
    struct sim_node *node = context;
    struct sim_handoff **link = &node->host.handoffs;
    (void)unsent; /* A pipe sends all that it accepts. */
    while (*link != connection) link = &(*link)->next;
    destroy(link);
}

void sim_handoff_bind(const struct sim_node *node, struct net *net)
{
    if (node->shard_id == 0) {
        net->client_lend = lend;
        net->client_reclaim = reclaim;
    } else {
        net->client_send = send_bytes;
        net->client_pause = pause_input;
        net->client_release = release;
    }
}

/* Returns false if the core has no use for the connection. */
static bool update(struct sim_node *node, struct sim_handoff *handoff)
{
    if (handoff->session != NULL) {
        if (!is_open(handoff)) core_client_closed(node->core, handoff->session);
        return is_open(handoff);
    }
    const bool fails = sim_chance(node->sim, node->sim->net.handoff_failure_share);
    handoff->session = core_client_adopt(node->core, fails ? NULL : handoff, handoff->ticket,
                                         buf_slice(&handoff->input));
    if (handoff->session == NULL) return false;
    node->sim->counts.handoffs++;
    pause_input(node, handoff, false);
    return true;
}

void sim_handoff_turn(struct sim_node *node)
{
    for (struct sim_handoff **link = &node->host.handoffs; *link != NULL;) {
        if (update(node, *link)) {
            link = &(*link)->next;
        } else {
            destroy(link);
        }
    }
}

bool sim_handoff_is_reading(const struct sim_conn *conn)
{
    const struct sim_handoff *handoff = conn->handoff;
    return handoff != NULL && handoff->session != NULL && !handoff->is_paused &&
           !sim_node_frozen(handoff->borrower);
}

void sim_handoff_receive(struct sim_conn *conn, struct slice bytes)
{
    const struct sim_node *node = conn->handoff->borrower;
    if (bytes.size == 0) {
        core_client_eof(node->core, conn->handoff->session);
    } else {
        core_client_bytes(node->core, conn->handoff->session, bytes.data, bytes.size);
    }
    sim_wake(node->sim, node->id);
}

void sim_handoff_close_all(struct sim_handoff **first)
{
    while (*first != NULL) destroy(first);
}
