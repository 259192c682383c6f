#include "tests/sim/sim_scan.h"

#include <inttypes.h>
#include <stdlib.h>

#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "tests/sim/sim.h"

#define KEY_COUNT 32u
#define PREFIX "scan:"
#define PATIENCE_MS 1500u

static uint32_t below(struct sim *sim, uint64_t bound)
{
    return (uint32_t)prng_below(&sim->scan.prng, bound);
}

static void send_next(struct sim *sim, struct sim_session *session)
{
    struct sim_scan *scan = &sim->scan;
    if (scan->is_waiting || session->conn == NULL || below(sim, 10) == 0)
        (void)sim_session_connect(session, below(sim, sim->node_count)); /* The timer retries. */
    scan->is_waiting = true;
    scan->is_keys = scan->cursor == 0 && below(sim, 2) == 0;
    if (scan->key_count < KEY_COUNT) {
        sim_session_send(session, "SET " PREFIX "%u x", scan->key_count);
    } else if (scan->is_keys) {
        sim_session_send(session, "KEYS " PREFIX "*");
    } else {
        sim_session_send(session, "SCAN %" PRIu64 " MATCH " PREFIX "* COUNT %u", scan->cursor,
                         1 + below(sim, 20));
    }
    sim_session_wake_in(session, session->conn != NULL ? PATIENCE_MS : 20);
}

static void take_keys(struct sim *sim, const struct resp_node *keys)
{
    struct sim_scan *scan = &sim->scan;
    const char *command = scan->is_keys ? "KEYS" : "SCAN";
    for (uint64_t i = 1; i <= keys->count; i++) {
        if (keys[i].kind != RESP_BULK) { /* The list was cut short by an error. */
            CHECK(scan->is_keys);
            scan->seen = 0;
            return;
        }
        const uint64_t number = strtoull((const char *)keys[i].text.data + strlen(PREFIX), NULL,
                                         10);
        if ((scan->seen >> number & 1) != 0)
            sim_fail(sim, "%s returns key %" PRIu64 " twice", command, number);
        scan->seen |= UINT64_C(1) << number;
    }
    if (scan->cursor != 0) return;
    if (__builtin_popcountll(scan->seen) != KEY_COUNT && sim->clients.flush_count == 0)
        sim_fail(sim, "%s returns only the keys %#" PRIx64, command, scan->seen);
    scan->seen = 0;
    sim->counts.scans++;
}

static void take_reply(struct sim *sim, const struct resp_node *reply)
{
    struct sim_scan *scan = &sim->scan;
    scan->is_waiting = false;
    if (reply->kind == RESP_ERROR) return;
    if (scan->key_count < KEY_COUNT) {
        scan->key_count++;
    } else if (scan->is_keys) {
        take_keys(sim, reply);
    } else {
        CHECK(reply->count == 2);
        scan->cursor = strtoull((const char *)reply[1].text.data, NULL, 10);
        take_keys(sim, &reply[2]);
    }
}

static void wake(struct sim_session *session, bool is_timer)
{
    struct sim *sim = session->sim;
    if (is_timer) {
        if (!sim->reshard.is_final) send_next(sim, session);
        return;
    }
    if (sim_session_receive(session, 0)[0] != 0) take_reply(sim, session->reply.nodes);
    if (!sim->scan.is_waiting || session->conn == NULL)
        sim_session_wake_in(session, 1 + below(sim, 20));
}

void sim_scan_start(struct sim *sim)
{
    struct sim_session *session = sim_session_create(sim);
    sim->scan.prng = prng_seed(hash64_seeded("scan", 4, sim->options.seed));
    session->wake = wake;
    sim_session_wake_in(session, 0);
}
