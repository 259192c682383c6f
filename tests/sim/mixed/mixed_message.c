/* mixed_message.c - a subscriber to the messages that the clients publish alone, in MULTI and in scripts.
 *
 * Only runs without faults have one. Each message names its operation. The messages of a connection must arrive in
 * order and at most once, and none may overtake a write of its pipeline. A script must count the subscriber. */
#include <stdio.h>

#include "storage/base/check.h"
#include "tests/sim/mixed/mixed_inner.h"

#define CHANNEL "order"
#define PARTS_PER_OP 100u /* A message is a number, with its part in the last two digits. */

struct mixed_delivery {
    const struct mixed_op *op;
    uint32_t part;
    uint64_t time;
};

void mixed_message_form(const struct mixed *mixed, uint32_t part, char text[MIXED_MESSAGE_SIZE])
{
    CHECK(part < PARTS_PER_OP);
    (void)snprintf(text, MIXED_MESSAGE_SIZE, "PUBLISH " CHANNEL " %u",
                   mixed_op_count(mixed) * PARTS_PER_OP + part);
}

static void deliver(struct mixed *mixed, struct mixed_delivery next)
{
    const struct mixed_delivery *deliveries = (const struct mixed_delivery *)mixed->deliveries.data;
    for (uint64_t i = mixed->deliveries.size / sizeof next; i-- > 0;) {
        const struct mixed_delivery *last = &deliveries[i];
        if (last->op->connection != next.op->connection) continue;
        if (last->op == next.op ? last->part >= next.part : last->op->id > next.op->id)
            sim_fail(mixed->sim,
                     "message %u of operation %u arrives after message %u of operation %u",
                     next.part, next.op->id, last->part, last->op->id);
        break;
    }
    buf_append(&mixed->deliveries, &next, sizeof next);
    mixed->sim->counts.mixed_messages++;
}

static void wake(struct sim_session *session, bool is_timer)
{
    struct mixed *mixed = session->context;
    (void)is_timer;
    while (sim_session_receive(session, 0)[0] != 0) {
        int64_t number = 0;
        CHECK(session->reply.nodes->count == 3);
        CHECK(slice_int64(session->reply.nodes[3].text, &number));
        sim_note(mixed->sim, "message %lld arrives", (long long)number);
        deliver(mixed,
                (struct mixed_delivery){.op = mixed_op_at(mixed, (uint32_t)number / PARTS_PER_OP),
                                        .part = (uint32_t)number % PARTS_PER_OP,
                                        .time = mixed->sim->now});
    }
}

void mixed_message_subscribe(struct mixed *mixed)
{
    struct sim_session *session = mixed->subscriber = sim_session_create(mixed->sim);
    (void)sim_session_connect(session, mixed_below(mixed, mixed->sim->node_count));
    sim_session_send(session, "SUBSCRIBE " CHANNEL);
    if (sim_session_receive(session, mixed_client_patience_ms(mixed))[0] != '*')
        sim_fail(mixed->sim, "SUBSCRIBE fails in a healthy cluster");
    session->wake = wake;
    session->context = mixed;
}

/* A transaction publishes once it is committed. An earlier write need only be executed: the leader then answers no
 * read of its keys before the commit. */
static bool is_overtaken(const struct mixed_op *write, const struct mixed_delivery *delivery)
{
    if (write->committed_ms == MIXED_NEVER) return false;
    return write == delivery->op ? write->committed_ms > delivery->time / SIM_MS
                                 : write->executed_at > delivery->time;
}

/* The clients' own PSUBSCRIBE * matches the channel too. */
static int64_t patterns_before(const struct mixed *mixed, const struct mixed_op *op)
{
    int64_t count = 0;
    for (uint32_t id = 0; id < mixed_op_count(mixed); id++) {
        const struct mixed_op *other = mixed_op_at(mixed, id);
        count += other->sent_ms <= op->answered_ms && other->part_count == 1 &&
                 mixed_form_is(other->parts, "psubscribe");
    }
    return count;
}

static void check_count(struct mixed *mixed, const struct mixed_delivery *delivery)
{
    const struct mixed_op *op = delivery->op;
    struct slice rest = buf_slice(&op->reply);
    if (op->wrapper != MIXED_SCRIPT || rest.size == 0 || rest.data[0] != RESP_ARRAY) return;

    uint64_t size = (uint64_t)((const uint8_t *)memchr(rest.data, '\n', rest.size) - rest.data) + 1;
    for (uint32_t part = 0; part <= delivery->part; part++) {
        rest = slice_of(rest.data + size, rest.size - size);
        CHECK(resp_skip(rest, &size) == RESP_OK);
    }
    int64_t count = 0;
    if (rest.data[0] != RESP_INT || !slice_int64(slice_of(rest.data + 1, size - 3), &count) ||
        count < 1 || (count > 1 && count > 1 + patterns_before(mixed, op)))
        sim_fail(mixed->sim, "message %u of operation %u has not counted its subscriber",
                 delivery->part, op->id);
}

void mixed_message_check(struct mixed *mixed)
{
    const struct mixed_delivery *deliveries = (const struct mixed_delivery *)mixed->deliveries.data;
    for (uint64_t i = 0; i < mixed->deliveries.size / sizeof *deliveries; i++) {
        const struct mixed_op *op = deliveries[i].op;
        check_count(mixed, &deliveries[i]);
        for (uint32_t id = op->pipeline_first; id <= op->id; id++) {
            const struct mixed_op *write = mixed_op_at(mixed, id);
            if (is_overtaken(write, &deliveries[i]) &&
                !MIXED_IS_EXEMPT(mixed, ANOMALY_EARLY_MESSAGE, .op = op, .earlier = write))
                sim_fail(mixed->sim,
                         "a message of operation %u overtakes the write of operation %u", op->id,
                         id);
        }
    }
}

void mixed_message_close(struct mixed *mixed)
{
    if (mixed->subscriber != NULL) sim_session_close(mixed->subscriber);
    buf_close(&mixed->deliveries);
}
