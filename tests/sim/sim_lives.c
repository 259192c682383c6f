#include "tests/sim/sim_lives.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "tests/sim/sim.h"

#define PATIENCE_MS 1500u
#define LOOK_BACK_MS 5000u /* An offset may be so old when no leader could log another one. */
#define AHEAD_SLACK_MS 250 /* The log follows a wall clock in steps, and once a second. */

static uint64_t below(struct sim *sim, uint64_t bound)
{
    return prng_below(&sim->lives.prng, bound);
}

static uint32_t at_of(const struct sim *sim, const struct sim_life *life)
{
    return (uint32_t)(life - sim->lives.list);
}

static bool is_by_wall(const struct sim *sim, const struct sim_life *life)
{
    return at_of(sim, life) % 2 == 1;
}

static struct sim_life *life_of(struct sim *sim, uint32_t number)
{
    CHECK(number >= SIM_LIVES_FIRST && number - SIM_LIVES_FIRST < SIM_LIVES_CLIENTS);
    return &sim->lives.list[number - SIM_LIVES_FIRST];
}

static void step_in(struct sim *sim, struct sim_life *life, uint64_t ms)
{
    sim_schedule(sim, sim->now + ms * SIM_MS, SIM_EVENT_CLIENT, SIM_LIVES_FIRST + at_of(sim, life),
                 ++life->step);
}

/* ---- wall clocks ---------------------------------------------------------------------------------------- */

void sim_lives_clocks(struct sim *sim)
{
    const uint64_t slot = sim->now / SIM_MS / SIM_LIVES_SLOT_MS;
    const int64_t right_ms = (int64_t)sim_right_ms(sim);
    for (uint32_t i = 0; i < sim->node_count; i++) {
        const int64_t ahead_ms = (int64_t)sim_node_wall_ms(&sim->nodes[i]) - right_ms;
        int64_t *low = &sim->lives.ahead[slot % SIM_LIVES_SLOTS].low_ms;
        int64_t *high = &sim->lives.ahead[slot % SIM_LIVES_SLOTS].high_ms;
        if (sim->lives.ahead[slot % SIM_LIVES_SLOTS].slot != slot) *low = *high = ahead_ms;
        sim->lives.ahead[slot % SIM_LIVES_SLOTS].slot = slot;
        if (ahead_ms < *low) *low = ahead_ms;
        if (ahead_ms > *high) *high = ahead_ms;
        sim_downtime_note_clock(&sim->lives.downtime, i, ahead_ms);
    }
}

void sim_lives_event(const struct sim_node *node, const char *event, const char *text)
{
    struct sim *sim = node->sim;
    struct replica_member members[PEERS_MAX + 1];
    if (!slice_has_prefix(slice_text(event), slice_text("downtime_"))) return;

    uint32_t voter_count = 0;
    const uint32_t count = replica_members(node->core->shard->replica, members, PEERS_MAX + 1);
    for (uint32_t i = 0; i < count; i++) voter_count += members[i].is_voter;
    sim_lives_clocks(sim);
    const bool is_blocked = strstr(text, "KV.LOCK") != NULL;
    if (is_blocked) sim->lives.downtime.blocked_ms = sim->now / SIM_MS;
    sim_downtime_note_restart(&sim->lives.downtime, sim->now / SIM_MS, voter_count,
                              !is_blocked && strcmp(event, "downtime_counted") != 0);
}

/* The least and the most that a wall clock was ahead since @since, and some time before. */
static void extremes(const struct sim *sim, uint64_t since, int64_t *low_ms, int64_t *high_ms)
{
    const uint64_t since_ms = since / SIM_MS;
    const uint64_t first = since_ms > LOOK_BACK_MS ? (since_ms - LOOK_BACK_MS) / SIM_LIVES_SLOT_MS
                                                   : 0;
    *low_ms = INT64_MAX;
    *high_ms = INT64_MIN;
    for (uint32_t i = 0; i < SIM_LIVES_SLOTS; i++) {
        if (sim->lives.ahead[i].slot < first) continue;
        if (sim->lives.ahead[i].low_ms < *low_ms) *low_ms = sim->lives.ahead[i].low_ms;
        if (sim->lives.ahead[i].high_ms > *high_ms) *high_ms = sim->lives.ahead[i].high_ms;
    }
}

/* ---- asking --------------------------------------------------------------------------------------------- */

static void ask(struct sim *sim, struct sim_life *life)
{
    char line[96];
    int size = 0;
    life->asked = sim->now;
    if (life->is_set) {
        size = snprintf(line, sizeof line, "%s lives%u:%" PRIu64 "\r\n",
                        below(sim, 2) == 0 ? "GET" : "KV.GET", at_of(sim, life), life->serial);
    } else {
        const bool by_wall = is_by_wall(sim, life);
        life->serial++;
        life->called = sim->now;
        life->left = 50 + below(sim, below(sim, 4) == 0 ? 6000 : 1200);
        if (by_wall) life->left += sim_right_ms(sim);
        size = snprintf(line, sizeof line, "SET lives%u:%" PRIu64 " x %s %" PRIu64 "\r\n",
                        at_of(sim, life), life->serial, by_wall ? "PXAT" : "PX", life->left);
    }
    const uint64_t sent = sim_net_send(sim, life->conn, 0, (const uint8_t *)line, (uint64_t)size);
    CHECK(sent == (uint64_t)size);
    step_in(sim, life, PATIENCE_MS);
}

/* ---- judging -------------------------------------------------------------------------------------------- */

static void fail(struct sim *sim, const struct sim_life *life, const char *what, int64_t by_ms)
{
    sim_fail(sim,
             "lives%u:%" PRIu64 ", set between %" PRIu64 " and %" PRIu64 " ms to live %s %" PRIu64
             ", is %s at %" PRIu64 " ms, %" PRId64 " ms too %s",
             at_of(sim, life), life->serial, life->called / SIM_MS, life->answered / SIM_MS,
             is_by_wall(sim, life) ? "until" : "for", life->left, what, life->asked / SIM_MS, by_ms,
             what[0] == 'g' ? "early" : "late");
}

static void judge_gone(struct sim *sim, const struct sim_life *life)
{
    int64_t low_ms = 0;
    int64_t high_ms = 0;
    int64_t left_ms = 0;
    if (is_by_wall(sim, life)) {
        extremes(sim, life->called, &low_ms, &high_ms);
        left_ms = (int64_t)life->left - (int64_t)sim_right_ms(sim) - high_ms - AHEAD_SLACK_MS;
    } else {
        /* Both ends are rounded. */
        left_ms = (int64_t)life->left - (int64_t)((sim->now - life->called) / SIM_MS) - 2;
        left_ms -= sim_downtime_early_ms(&sim->lives.downtime, life->called / SIM_MS);
    }
    if (left_ms > 0) fail(sim, life, "gone", left_ms);
}

static void judge_there(struct sim *sim, const struct sim_life *life)
{
    int64_t low_ms = 0;
    int64_t high_ms = 0;
    int64_t over_ms = 0;
    if (is_by_wall(sim, life)) {
        const int64_t back_ms = (int64_t)((sim->now - life->asked) / SIM_MS);
        extremes(sim, life->called, &low_ms, &high_ms);
        over_ms = (int64_t)sim_right_ms(sim) - back_ms + low_ms - (int64_t)life->left -
                  AHEAD_SLACK_MS;
    } else if (life->asked > life->answered) {
        over_ms = (int64_t)((life->asked - life->answered) / SIM_MS) - (int64_t)life->left;
    }
    over_ms -= sim_downtime_late_ms(&sim->lives.downtime, life->called / SIM_MS);
    over_ms -= sim_downtime_blocked_ms(&sim->lives.downtime, life->called / SIM_MS);
    if (over_ms > (int64_t)SIM_LIVES_LATE_MS) fail(sim, life, "there", over_ms);
}

/* Somebody deletes everything in this run, or what is kept is not owed any more. */
static bool is_void(const struct sim *sim)
{
    return sim->clients.flush_count > 0 || sim->is_taken;
}

static void take_reply(struct sim *sim, struct sim_life *life, struct slice reply)
{
    sim_lives_clocks(sim);
    if (!life->is_set) {
        life->is_set = reply.data[0] == '+';
        life->answered = sim->now;
        return;
    }
    if (reply.data[0] == '-') return;
    const bool is_gone = reply.size > 1 && reply.data[1] == '-';
    if (!is_void(sim) && is_gone) judge_gone(sim, life);
    if (!is_void(sim) && !is_gone) judge_there(sim, life);
    sim->lives.done[is_by_wall(sim, life)] += is_gone;
    life->is_set = !is_gone;
}

void sim_lives_bytes(struct sim *sim, uint32_t number, struct slice bytes)
{
    struct sim_life *life = life_of(sim, number);
    buf_append(&life->in, bytes.data, bytes.size);
    const uint64_t size = sim_client_reply_size(buf_slice(&life->in));
    if (size == 0) return;
    take_reply(sim, life, slice_of(life->in.data, size));
    life->in.size = 0;
    step_in(sim, life, 1 + below(sim, 60));
}

void sim_lives_lost(struct sim *sim, uint32_t number)
{
    struct sim_life *life = life_of(sim, number);
    life->conn = NULL;
    life->in.size = 0;
    step_in(sim, life, 1 + below(sim, 50));
}

void sim_lives_step(struct sim *sim, uint32_t number, uint64_t step)
{
    struct sim_life *life = life_of(sim, number);
    if (step != life->step) return;
    sim_lives_clocks(sim);
    if (life->conn != NULL) sim_net_end(sim, life->conn, 0); /* Each question goes to any node. */
    life->in.size = 0;
    life->conn = sim_net_dial_client(sim, number, (uint32_t)below(sim, sim->node_count));
    if (life->conn == NULL) {
        step_in(sim, life, 5 + below(sim, 40));
        return;
    }
    ask(sim, life);
}

/* ---- life ----------------------------------------------------------------------------------------------- */

void sim_lives_init(struct sim *sim)
{
    sim->lives.prng = prng_seed(hash64_seeded("lives", 5, sim->options.seed));
    sim->lives.is_on = below(sim, 2) == 0;
    for (uint32_t i = 0; i < sim->node_count && sim->lives.is_on; i++) {
        sim->nodes[i].mono_drift_ppm = 0;
    }
}

void sim_lives_close(struct sim *sim)
{
    for (uint32_t i = 0; i < SIM_LIVES_CLIENTS; i++) buf_close(&sim->lives.list[i].in);
}

void sim_lives_start(struct sim *sim)
{
    for (uint32_t i = 0; i < SIM_LIVES_CLIENTS && sim->lives.is_on; i++) {
        step_in(sim, &sim->lives.list[i], below(sim, 100));
    }
}
