/* mixed_stall.c - a slow command and a hot key delay only those who need that key.
 *
 * An endless script holds a key that the clients do not use. Transactions, a script and a KV.RANGE queue behind it.
 * Meanwhile the clients continue, without the commands that lock a database, and must get all their replies before the
 * endless script is aborted. Then the waiters must succeed, each with one time although it has waited halfway through.
 * A long script must not take a free key that an older, waiting write needs.
 * The oracle never sees these keys: they exist only while the clients pause. */
#include <stdio.h>
#include <stdlib.h>

#include "node/commands/command.h"
#include "node/engine/locks/lock_waiter.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "node/session/session.h"
#include "node/session/sessions.h"
#include "tests/sim/mixed/mixed_inner.h"

#define RANGE_REQUEST "KV.RANGE hot hou KEYS"
#define WAITERS 6u
#define WAITER_REPLIES 5u
#define SETTLE_MS 50u
#define STALL_MS 250u
/* Longer than a command waits for a shard that is unavailable. */
#define LONG_STALL_MS 2500u
#define LOOPS_PER_UNIT                                                                             \
    400u /* An empty Lua loop of this many per slice unit takes about 10 slices. */

struct stall {
    struct mixed *mixed;
    struct sim_session *script, *range, *stamper, *prober, *older, *younger;
    struct sim_session *waiters[WAITERS];
    struct sim_node *core; /* It runs the script. */
    uint64_t begin_ms;
    uint32_t salt; /* It varies the slots. */
};

static struct sim_session *open_session(struct mixed *mixed)
{
    struct sim_session *session = sim_session_create(mixed->sim);
    if (!sim_session_connect(session, mixed_below(mixed, mixed->sim->node_count)))
        sim_fail(mixed->sim, "a healthy node accepts no connection");
    return session;
}

/* The core of the script rightly never sleeps. */
static void run_for(struct sim *sim, uint64_t ms)
{
    for (uint32_t i = 0; i < sim->core_count; i++) sim->nodes[i].spin_count = 0;
    sim_run_for(sim, ms);
}

/* The requests of this file are not in the history. They count as writes to database 0. */
static bool is_exempt(const struct stall *stall, const char *error)
{
    struct mixed_part write = {.command = command_find(slice_text("set")),
                               .keys = mixed_form_database_keys(0)};
    struct mixed_op op = {.parts = &write, .part_count = 1, .sent_ms = stall->begin_ms};
    mixed_cause_collect(stall->mixed, &op);
    return MIXED_IS_EXEMPT(stall->mixed, ANOMALY_ERROR, .op = &op, .text = slice_text(error));
}

/* Returns the next reply of @session. */
static const char *receive(const struct stall *stall, struct sim_session *session, const char *what)
{
    struct sim *sim = stall->mixed->sim;
    const uint64_t end_ms = mixed_now_ms(stall->mixed) + mixed_client_patience_ms(stall->mixed);
    const char *reply = sim_session_receive(session, 0);
    while (reply[0] == 0 && mixed_now_ms(stall->mixed) < end_ms && !sim->has_failed) {
        run_for(sim, 1);
        reply = sim_session_receive(session, 0);
    }
    if (reply[0] == 0 || (reply[0] == '-' && session != stall->script && !is_exempt(stall, reply) &&
                          strstr(reply, "previous errors") == NULL))
        sim_fail(sim, "a slow script makes %s fail: %s", what, reply[0] == 0 ? "no reply" : reply);
    return reply;
}

static void pause_clients(struct mixed *mixed)
{
    mixed->is_stopping = true;
    while (!mixed_client_are_idle(mixed) && !mixed->sim->has_failed) run_for(mixed->sim, 1);
}

/* Returns a core that runs a job within its shard, or NULL. */
static struct sim_node *busy_core(struct sim *sim)
{
    for (struct sim_node *node = sim->nodes; node < sim->nodes + sim->core_count; node++) {
        const struct jobs *jobs = node->core != NULL ? &node->core->shard->jobs : NULL;
        if (jobs != NULL && jobs->count > jobs->distributed_count) return node;
    }
    return NULL;
}

/* An acknowledged flush that has yet to be resolved would restart the script, which then locks its database. */
static bool has_intents(const struct sim *sim)
{
    for (const struct sim_node *node = sim->nodes; node < sim->nodes + sim->core_count; node++) {
        if (node->core != NULL && node->core->shard->was_ready &&
            node->core->shard->intents.databases != 0)
            return true;
    }
    return false;
}

static bool has_job(struct sim *sim)
{
    return busy_core(sim) != NULL;
}

static void start_script(struct stall *stall)
{
    char sha[MIXED_SHA_SIZE] = "";
    struct sim *sim = stall->mixed->sim;
    sim_session_send(stall->script, "SCRIPT LOAD \"redis.call('get', KEYS[1]) while true do end\"");
    (void)sscanf(receive(stall, stall->script, "SCRIPT LOAD"), "$40\r\n%40s", sha);
    for (uint64_t ms = 0;
         (has_job(sim) || has_intents(sim)) && ms < mixed_client_patience_ms(stall->mixed); ms++)
        run_for(sim, 1);
    sim_session_send(stall->script, "EVALSHA %s 1 hot{hot%u}", sha, stall->salt);
    if (!sim_run_until_true(sim, mixed_client_patience_ms(stall->mixed), has_job))
        sim_fail(sim, "an endless script does not run: %s", sim_session_receive(stall->script, 0));
    run_for(sim, SETTLE_MS);
    stall->core = busy_core(sim);
}

/* Each form gives the keys a and b the same TTL, and uses the hot key in between. */
static void send_transaction(struct sim_session *session, uint32_t form, uint32_t id, uint32_t hot)
{
    sim_session_send(session, "MULTI\r\nSET a%u 1 EX 1000\r\nINCR hot{hot%u}", id, hot);
    if (form == 0) sim_session_send(session, "SET b%u 1 EX 1000", id);
    if (form == 1) sim_session_send(session, "COPY a%u b%u", id, id);
    if (form == 2) sim_session_send(session, "MSETEX 2 b%u 1 hot{hot%u} 1 EX 1000", id, hot);
    sim_session_send(session, "EXEC");
}

/* The script reads the clock, optionally waits for the hot key, and then stores its time in an undeclared key. */
static void send_stamp(const struct stall *stall, struct sim_session *session, bool waits)
{
    sim_session_send(
        session,
        "EVAL \"local time = redis.call('time') local now = time[1] * 1000 + time[2] / 1000 "
        "if ARGV[2] == '1' then redis.call('incr', 'hot{hot' .. ARGV[1] .. '}') end "
        "local last = redis.call('set', 'stamp{' .. ARGV[1] .. '}', now, 'get') "
        "return now - (last or now)\" 1 first%u{%u} %u %u",
        waits, stall->salt, stall->salt, waits);
}

static void start_waiters(struct stall *stall)
{
    /* Only the oldest waiter gets its other locks at once, and is never restarted with a new time. */
    const bool is_range_first = mixed_below(stall->mixed, 2) == 0;
    if (is_range_first) sim_session_send(stall->range, RANGE_REQUEST);
    run_for(stall->mixed->sim, SETTLE_MS);
    send_stamp(stall, stall->stamper, true);
    run_for(stall->mixed->sim, SETTLE_MS);
    for (uint32_t i = 0; i < WAITERS; i++) {
        const uint32_t id = stall->salt + i;
        stall->waiters[i] = open_session(stall->mixed);
        send_transaction(stall->waiters[i], i % 3, id, stall->salt);
    }
    if (!is_range_first) sim_session_send(stall->range, RANGE_REQUEST);
}

static void read_waiting_keys(const struct stall *stall)
{
    for (uint32_t i = 0; i < 2 * WAITERS; i++)
        sim_session_send(stall->prober, "GET %c%u", i % 2 == 0 ? 'a' : 'b', stall->salt + i / 2);
    for (uint32_t i = 0; i < 2 * WAITERS; i++)
        (void)receive(stall, stall->prober, "a read of a waiting transaction's key");
}

static bool has_waiting_mset(const struct list *sessions)
{
    LIST_EACH(const struct session, session, sessions, all) {
        if (lock_waiter_awaits_lock(session) && strcmp(session->guess->name, "mset") == 0)
            return true;
    }
    return false;
}

static void check_overtaking(const struct stall *stall)
{
    struct sim *sim = stall->mixed->sim;
    if (stall->core == NULL || sim->has_failed) return;
    const struct core *core = stall->core->core;
    sim_session_send(stall->older, "MSET hot{hot%u} 0 hot{hot%u}free 0", stall->salt, stall->salt);
    for (uint64_t ms = 0;
         !has_waiting_mset(&core->sessions->all) && !has_waiting_mset(&core->proxies->all) &&
         stall->older->in.size == 0 && !sim->has_failed;
         ms++) {
        if (ms == mixed_client_patience_ms(stall->mixed))
            sim_fail(sim, "a write of a locked key does not queue");
        run_for(sim, 1);
    }

    sim_session_send(
        stall->younger,
        "EVAL \"for _ = 1, ARGV[1] do end return redis.call('incr', KEYS[1])\" 1 hot{hot%u}free %u",
        stall->salt, LOOPS_PER_UNIT * stall->core->config.slice_units);
    run_for(sim, STALL_MS);
    /* A memory limit may have rejected either of them. */
    if (stall->older->in.size == 0 && stall->younger->in.size > 0 &&
        stall->younger->in.data[0] != '-')
        sim_fail(sim, "a long script overtakes an older write that waits for another key");
}

/* Narrows the range from @first_ms to @last_ms to when the key expires. A key that was evicted narrows nothing. */
static void narrow_deadline(const struct stall *stall, char letter, uint32_t id, int64_t *first_ms,
                            int64_t *last_ms)
{
    const int64_t sent_ms = (int64_t)mixed_now_ms(stall->mixed);
    sim_session_send(stall->prober, "PTTL %c%u", letter, id);
    const char *reply = receive(stall, stall->prober, "PTTL");
    const int64_t ttl_ms = reply[0] == ':' ? strtoll(reply + 1, NULL, 10) : -1;
    const int64_t answered_ms = (int64_t)mixed_now_ms(stall->mixed);
    if (ttl_ms >= 0 && sent_ms + ttl_ms > *first_ms) *first_ms = sent_ms + ttl_ms;
    if (ttl_ms >= 0 && answered_ms + ttl_ms < *last_ms) *last_ms = answered_ms + ttl_ms;
}

static void finish_waiter(const struct stall *stall, uint32_t number)
{
    struct mixed *mixed = stall->mixed;
    const uint32_t id = stall->salt + number;
    int64_t first_ms = 0;
    int64_t last_ms = INT64_MAX;
    for (uint32_t i = 0; i < WAITER_REPLIES; i++)
        (void)receive(stall, stall->waiters[number], "a waiting transaction");
    narrow_deadline(stall, 'a', id, &first_ms, &last_ms);
    narrow_deadline(stall, 'b', id, &first_ms, &last_ms);
    if (first_ms > last_ms &&
        !MIXED_IS_EXEMPT(mixed, ANOMALY_UNEQUAL_TTLS, .ms = first_ms - last_ms))
        sim_fail(mixed->sim, "equal TTLs of one transaction end %lld ms apart",
                 (long long)(first_ms - last_ms));
    sim_session_send(stall->prober, "DEL a%u b%u", id, id);
    (void)receive(stall, stall->prober, "DEL");
    sim_session_close(stall->waiters[number]);
}

/* SCRIPT KILL would also end the script that waits. */
static void end_script(const struct stall *stall)
{
    struct sim *sim = stall->mixed->sim;
    if (stall->script->in.size > 0 || stall->core == NULL) {
        sim_fail(sim, "an endless script ends: %s", sim_session_receive(stall->script, 0));
        return;
    }
    const uint64_t limit_ms = stall->core->config.script_time_ms;
    stall->core->config.script_time_ms = STALL_MS;
    (void)receive(stall, stall->script, "its own client");
    stall->core->config.script_time_ms = limit_ms;
}

static bool is_waiting_script(const struct session *session)
{
    return session != NULL && lock_waiter_awaits_lock(session) &&
           strcmp(session->guess->name, "eval") == 0;
}

static bool has_script_behind_script(const struct list *sessions)
{
    LIST_EACH(const struct session, session, sessions, all) {
        if (is_waiting_script(session) && is_waiting_script(lock_waiter_blocker(session)))
            return true;
    }
    return false;
}

/* Both stamps write the same key. If the second one runs as a job, it queues behind the first one's claim. */
static bool is_stamp_queued(const struct stall *stall)
{
    struct sim *sim = stall->mixed->sim;
    const uint64_t end_ms = mixed_now_ms(stall->mixed) + mixed_client_patience_ms(stall->mixed);
    while (stall->core != NULL && stall->prober->in.size == 0 && !sim->has_failed &&
           mixed_now_ms(stall->mixed) < end_ms) {
        if (has_script_behind_script(&stall->core->core->sessions->all) ||
            has_script_behind_script(&stall->core->core->proxies->all))
            return true;
        run_for(sim, 1);
    }
    return false;
}

static void finish(const struct stall *stall)
{
    struct sim *sim = stall->mixed->sim;
    send_stamp(stall, stall->prober, false);
    const bool is_queued = is_stamp_queued(stall);
    if (!is_queued) (void)receive(stall, stall->prober, "a script on other keys");
    end_script(stall);
    if (is_queued) (void)receive(stall, stall->prober, "a script behind a waiting one");
    const char *elapsed = receive(stall, stall->stamper, "a waiting script");
    if (strncmp(elapsed, ":-", 2) == 0 &&
        !MIXED_IS_EXEMPT(stall->mixed, ANOMALY_TIME_GOES_BACK, .ms = strtol(elapsed + 2, NULL, 10)))
        sim_fail(sim, "TIME goes back by %ld ms for a key", strtol(elapsed + 2, NULL, 10));
    (void)receive(stall, stall->range, "KV.RANGE");
    for (uint32_t i = 0; i < WAITERS; i++) finish_waiter(stall, i);
    (void)receive(stall, stall->older, "a waiting write");
    (void)receive(stall, stall->younger, "a script behind a waiting write");
    sim_session_send(stall->prober, "DEL hot{hot%u} hot{hot%u}free stamp{%u}", stall->salt,
                     stall->salt, stall->salt);
    (void)receive(stall, stall->prober, "DEL");
    sim_session_close(stall->script);
    sim_session_close(stall->range);
    sim_session_close(stall->stamper);
    sim_session_close(stall->prober);
    sim_session_close(stall->older);
    sim_session_close(stall->younger);
}

void mixed_stall_run(struct mixed *mixed)
{
    struct sim *sim = mixed->sim;
    const uint64_t slice_time = sim->slice_time;
    struct stall stall = {.mixed = mixed, .salt = mixed_below(mixed, 1000)};
    stall.begin_ms = mixed_now_ms(mixed);
    pause_clients(mixed);
    stall.script = open_session(mixed);
    stall.range = open_session(mixed);
    stall.stamper = open_session(mixed);
    stall.prober = open_session(mixed);
    stall.older = open_session(mixed);
    stall.younger = open_session(mixed);
    sim->slice_time = SIM_MS;
    start_script(&stall);
    start_waiters(&stall);
    sim_note(sim, "the stall begins");
    mixed->is_stalled = true;
    mixed_client_resume_all(mixed);
    run_for(sim, STALL_MS);
    pause_clients(mixed);
    if (mixed_below(mixed, 4) == 0) run_for(sim, LONG_STALL_MS);
    read_waiting_keys(&stall);
    check_overtaking(&stall);
    sim_note(sim, "the stall ends");
    mixed->is_stalled = false;
    finish(&stall);
    sim->slice_time = slice_time;
    mixed_client_resume_all(mixed);
    sim->counts.mixed_stalls++;
}
