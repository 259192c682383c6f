#include "tests/sim/sim_jobs.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/server/core_inner.h"
#include "storage/base/hash.h"
#include "tests/sim/sim.h"

#define PATIENCE_MS 1500u
#define HEALED_MS 1500u
#define FINISH_MS 10000u
#define KEY_SLOTS 4u
#define USER_SLOT 8u
#define KEYS_MASK 0x0fu
#define FIELDS_MASK 0xf0u
#define SORT_ROWS 25u /* for each key */
#define SORT_GETS 30u

/* The slots are in database 5. The counter is in 6, where no flush reaches it. */
#define COUNTER_READ                                                                               \
    "EVAL_RO \"redis.call('select', 6) return tonumber(redis.call('get', 'n') or 0)\" 0\r\n"
#define TIME_FUNCTION                                                                              \
    "local function time() local t = redis.call('time') return t[1] * 1000 + t[2] / 1000 end "

/* ARGV: flags; slots that it reads before its long work; slots that it reads after; the amount of work.
 * It returns the counter, its time or 0, what it saw in two different states, and the values. */
static const char script[] = TIME_FUNCTION
    "local function has(flag) return ARGV[1]:find(flag) ~= nil end "
    "local seen, listed, reply, size = {}, nil, {0, 0, ''}, nil "
    "local function expect(what, a, b) if a ~= b then reply[3] = what end end "
    /* As in Redis, a hash whose last field has expired counts until a command looks at it. */
    "local function count() local n = redis.call('dbsize') "
    "  for _, key in ipairs(redis.call('keys', 'h')) do n = n - 1 end return n end "
    "local function look(slots) for s = 0, 7 do if bit.band(slots, 2 ^ s) ~= 0 then "
    "  local v = s < 4 and redis.call('get', 'k' .. s) or s >= 4 and redis.call('hget', 'h', s) "
    "  if seen[s] ~= nil then expect('a slot', seen[s], v) elseif v then reply[#reply + 1] = v end "
    "  if listed and s < 4 then expect('KEYS', listed['k' .. s] or false, v ~= false) end "
    "  seen[s] = v "
    "  if v and has('P') and s < 4 then redis.call('persist', 'k' .. s) end "
    "  if v and has('P') and s >= 4 then redis.call('hpersist', 'h', 'fields', 1, s) end "
    "end end end "
    "redis.call('echo', '') "
    "if has('T') then reply[2] = time() end "
    "if has('K') then listed, size = {}, count() "
    "  for _, key in ipairs(redis.call('keys', '*')) do listed[key] = true end end "
    "if has('O') then redis.call('select', 6) redis.call('get', 'o') redis.call('select', 5) end "
    "look(ARGV[2]) "
    "for _ = 1, ARGV[4] do redis.call('pubsub', 'numpat') end "
    "if has('T') then expect('TIME', reply[2], time()) elseif has('L') then reply[2] = time() end "
    "look(ARGV[3]) "
    "if size then expect('DBSIZE', size, count()) elseif has('O') then count() end "
    "redis.call('select', 6) "
    "if has('C') then count() end "
    "reply[1] = redis.call('incr', 'n') return reply";

static uint64_t below(struct sim *sim, uint64_t bound)
{
    return prng_below(&sim->jobs.prng, bound);
}

static uint32_t number_of(const struct sim *sim, const struct sim_jobs_client *client)
{
    return SIM_JOBS_FIRST + (uint32_t)(client - sim->jobs.list);
}

static void step_in(struct sim *sim, struct sim_jobs_client *client, uint64_t us)
{
    sim_schedule(sim, sim->now + us, SIM_EVENT_CLIENT, number_of(sim, client), ++client->step);
}

static void hang_up(struct sim *sim, struct sim_jobs_client *client)
{
    if (client->conn != NULL) sim_net_end(sim, client->conn, 0);
    client->conn = NULL;
    client->in.size = 0;
    step_in(sim, client, 1 + below(sim, (client < sim->jobs.list + 3 ? 150 : 30) * SIM_MS));
}

static uint64_t epoch_now(struct sim *sim)
{
    const struct sim_node *leader = NULL;
    for (uint32_t i = 0; i < sim->shard_count; i++) {
        /* TIME is ordered only among the scripts that stay within one shard. */
        const struct ownership_state *states = &sim->shards[i].owner.states[SIM_JOBS_DATABASE];
        if (states[0].slot_count > 0 && states[1].slot_count > 0)
            leader = sim_shard_leader(sim, sim->shards[i].id);
    }
    if (leader == NULL) return 0;
    const struct shard *shard = leader->core->shard;
    if (!shard_ready(shard)) return 0;
    return hash64_seeded(&shard->expiry.offset_ms, sizeof(int64_t),
                         shard->term + (sim->counts.migrations << 32));
}

/* ---- requests -------------------------------------------------------------------------------------------- */

/* The first three clients do the long work, and the others get in its way. */
static void choose(struct sim *sim, struct sim_jobs_client *client)
{
    const uint64_t user = sim->jobs.acknowledged[USER_SLOT];
    const uint64_t roll = below(sim, 100);
    client->fact = 0;
    if (client < sim->jobs.list + 3) {
        client->op = roll < 65 ? SIM_JOBS_SCRIPT : roll < 78 ? SIM_JOBS_SORT : SIM_JOBS_CROSS;
        if (roll < 30) client->fact = user;
    } else if (roll < 3) {
        client->op = user == 0 ? SIM_JOBS_GRANT : SIM_JOBS_REVOKE;
        client->fact = user;
    } else {
        client->op = roll < 5    ? SIM_JOBS_FLUSH
                     : roll < 45 ? SIM_JOBS_WRITE
                     : roll < 60 ? SIM_JOBS_TIME
                                 : SIM_JOBS_READ;
    }
}

static uint32_t some_slots(struct sim *sim)
{
    const uint64_t half = below(sim, 256);
    return (uint32_t)(half & below(sim, 256));
}

static void put_script(struct sim *sim, struct sim_jobs_client *client, struct buf *out)
{
    const uint32_t before = some_slots(sim);
    const uint32_t after = some_slots(sim);
    client->slots = before | after;
    buf_printf(out, "EVAL \"%s\" 0 -", script);
    for (const char *flag = "TLKOCP"; *flag != 0; flag++) {
        if (below(sim, 5) == 0) buf_u8(out, (uint8_t)*flag);
    }
    buf_printf(out, " %u %u %" PRIu64 "\r\n", before, after, 32 + below(sim, 200));
}

/* In one reply, like every operation. */
static void put_sort(const struct sim *sim, struct sim_jobs_client *client, struct buf *out)
{
    client->slots = KEYS_MASK;
    buf_printf(out, "SORT ids%u BY nosort", number_of(sim, client));
    for (uint32_t i = 0; i < SORT_GETS; i++) buf_text(out, " GET k*");
    buf_text(out, "\r\n");
}

static void put_write(struct sim *sim, struct sim_jobs_client *client, struct buf *out)
{
    const uint32_t slot = (uint32_t)below(sim, USER_SLOT);
    const uint64_t ttl_ms = 2 + below(sim, 120);
    client->slots = 1u << slot;
    client->fact = check_jobs_add_fact(&sim->jobs.model);
    if (slot < KEY_SLOTS) {
        buf_printf(out, "SET k%u v%" PRIu64 " PX %" PRIu64 "\r\n", slot, client->fact, ttl_ms);
    } else {
        buf_printf(out, "HSETEX h PX %" PRIu64 " FIELDS 1 %u v%" PRIu64 "\r\n", ttl_ms, slot,
                   client->fact);
    }
}

/* A follower answers KV.GET by itself. */
static void put_read(struct sim *sim, struct sim_jobs_client *client, struct buf *out)
{
    const uint32_t slot = (uint32_t)below(sim, KEY_SLOTS);
    const uint64_t way = below(sim, 5);
    client->slots = way < 2 ? 1u << slot : way == 2 ? KEYS_MASK : FIELDS_MASK;
    if (way < 2) buf_printf(out, "%s k%u\r\n", way == 0 ? "GET" : "KV.GET", slot);
    if (way == 2) buf_text(out, "MGET k0 k1 k2 k3\r\n");
    if (way > 2) buf_text(out, way == 3 ? "HGETALL h\r\n" : "KV.GET h\r\n");
}

static void put_operation(struct sim *sim, struct sim_jobs_client *client, struct buf *out)
{
    client->slots = 0;
    switch (client->op) {
    case SIM_JOBS_SCRIPT: put_script(sim, client, out); break;
    case SIM_JOBS_SORT: put_sort(sim, client, out); break;
    case SIM_JOBS_CROSS:
        buf_printf(out,
                   "EVAL \"redis.call('select', 7 + ARGV[1]) redis.call('get', 'o') for _ = 1, 300 "
                   "do redis.call('pubsub', 'numpat') end redis.call('select', 8 - ARGV[1]) "
                   "return redis.call('dbsize')\" 0 %" PRIu64 "\r\n",
                   below(sim, 2));
        break;
    case SIM_JOBS_WRITE: put_write(sim, client, out); break;
    case SIM_JOBS_READ: put_read(sim, client, out); break;
    case SIM_JOBS_TIME:
        buf_text(out, "EVAL \"" TIME_FUNCTION "redis.call('select', 6) "
                      "return {tonumber(redis.call('get', 'n') or 0), time()}\" 0\r\n");
        break;
    case SIM_JOBS_FLUSH: buf_text(out, "FLUSHDB\r\n"); break;
    case SIM_JOBS_GRANT:
        client->slots = 1u << USER_SLOT;
        client->fact = check_jobs_add_fact(&sim->jobs.model);
        buf_printf(out, "ACL SETUSER j%" PRIu64 " on nopass ~* +@all\r\n", client->fact);
        break;
    case SIM_JOBS_REVOKE: /* The script needs ECHO at its beginning only. */
        buf_printf(out, "ACL SETUSER j%" PRIu64 " -echo\r\n", client->fact);
        break;
    }
}

static bool is_bracketed(enum sim_jobs_op op)
{
    return op == SIM_JOBS_SORT || op == SIM_JOBS_READ || op == SIM_JOBS_REVOKE;
}

static void send_all(struct sim *sim, struct sim_jobs_client *client, struct buf *out)
{
    CHECK(sim_net_send(sim, client->conn, 0, out->data, out->size) == out->size);
    buf_close(out);
    step_in(sim, client, PATIENCE_MS * SIM_MS);
}

/* Two commands, of which the second selects the database. */
static void send_setup(struct sim *sim, struct sim_jobs_client *client)
{
    struct buf out = {0};
    const uint32_t number = number_of(sim, client);
    if (client->op == SIM_JOBS_SCRIPT && client->fact != 0) {
        buf_printf(&out, "AUTH j%" PRIu64 " any\r\n", client->fact);
    } else if (client->op == SIM_JOBS_SORT) {
        buf_printf(&out,
                   "EVAL \"redis.call('select', 5) if redis.call('exists', 'ids%u') == 0 then "
                   "for i = 1, %u do redis.call('rpush', 'ids%u', 0, 1, 2, 3) end end\" 0\r\n",
                   number, SORT_ROWS, number);
    } else {
        buf_text(&out, "PING\r\n");
    }
    buf_text(&out, "SELECT 5\r\n");
    client->is_selected = false;
    send_all(sim, client, &out);
}

static void send_operation(struct sim *sim, struct sim_jobs_client *client)
{
    struct buf out = {0};
    client->is_selected = true;
    client->epoch = epoch_now(sim);
    memcpy(client->acknowledged, sim->jobs.acknowledged, sizeof client->acknowledged);
    if (is_bracketed(client->op)) buf_text(&out, COUNTER_READ);
    put_operation(sim, client, &out);
    if (is_bracketed(client->op)) buf_text(&out, COUNTER_READ);
    send_all(sim, client, &out);
}

void sim_jobs_step(struct sim *sim, uint32_t number, uint64_t step)
{
    struct sim_jobs_client *client = &sim->jobs.list[number - SIM_JOBS_FIRST];
    if (step != client->step || sim->jobs.is_final) return;
    if (client->conn != NULL) {
        if (!sim->jobs.is_healed) hang_up(sim, client);
        return;
    }
    client->conn = sim_net_dial_client(sim, number, (uint32_t)below(sim, sim->node_count));
    if (client->conn == NULL) {
        hang_up(sim, client);
        return;
    }
    choose(sim, client);
    send_setup(sim, client);
}

/* ---- replies --------------------------------------------------------------------------------------------- */

/* 0: the node is no value of a slot. */
static uint64_t fact_of(const struct resp_node *node)
{
    int64_t fact = 0;
    if (node->kind != RESP_BULK || node->text.size < 2 || node->text.data[0] != 'v') return 0;
    return slice_int64(slice_of(node->text.data + 1, node->text.size - 1), &fact) ? (uint64_t)fact
                                                                                  : 0;
}

static uint32_t count_of(const struct resp_reply *reply, uint64_t fact)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < reply->count; i++) count += fact_of(&reply->nodes[i]) == fact;
    return count;
}

static void judge_values(struct sim *sim, const struct sim_jobs_client *client,
                         const struct resp_reply *reply, struct check_position position)
{
    for (uint32_t i = 0; i < reply->count; i++) {
        const uint64_t fact = fact_of(&reply->nodes[i]);
        if (fact != 0) check_jobs_saw(sim, fact, position);
    }
    for (uint32_t slot = 0; slot < USER_SLOT; slot++) {
        const uint64_t fact = client->acknowledged[slot];
        if ((client->slots & 1u << slot) == 0 || fact == 0) continue;
        const uint32_t count = count_of(reply, fact);
        if (count == 0) check_jobs_missed(sim, fact, position);
        if (count != 0 && client->op == SIM_JOBS_SORT && count != SORT_ROWS * SORT_GETS)
            sim_fail(sim, "jobs: SORT found v%" PRIu64 " in only %u of its rows", fact, count);
    }
}

static void judge_time(struct sim *sim, const struct sim_jobs_client *client, int64_t time_ms,
                       struct check_position position)
{
    if (time_ms == 0 || client->epoch == 0 || client->epoch != epoch_now(sim)) return;
    check_jobs_time(sim, client->epoch, (uint64_t)time_ms, position);
}

static void judge_script(struct sim *sim, const struct sim_jobs_client *client,
                         const struct resp_reply *reply)
{
    const uint64_t at = 2 * (uint64_t)reply->nodes[1].integer;
    const struct check_position position = {at, at};
    const struct slice torn = reply->nodes[3].text;
    if (torn.size > 0) {
        sim_fail(sim, "jobs: the script at position %" PRIu64 " saw %.*s in two states", at,
                 (int)torn.size, (const char *)torn.data);
    }
    judge_time(sim, client, reply->nodes[2].integer, position);
    judge_values(sim, client, reply, position);
    if (client->fact != 0) check_jobs_saw(sim, client->fact, position);
    sim->counts.long_scripts++;
}

static uint64_t position_after(const struct resp_node *counter)
{
    return 2 * (uint64_t)counter->integer + 1;
}

/* None of the @replies is an error. */
static void judge(struct sim *sim, struct sim_jobs_client *client, const struct resp_reply *replies)
{
    struct check_position position = {0};
    if (is_bracketed(client->op)) {
        position = (struct check_position){position_after(replies[0].nodes),
                                           position_after(replies[2].nodes)};
    }
    switch (client->op) {
    case SIM_JOBS_SCRIPT: judge_script(sim, client, replies); break;
    case SIM_JOBS_SORT:
    case SIM_JOBS_READ:
        /* An empty SORT has lost its list to a flush, and looked at no slot. */
        if (client->op == SIM_JOBS_READ || replies[1].count > 1)
            judge_values(sim, client, &replies[1], position);
        break;
    case SIM_JOBS_TIME:
        position.first = position.last = position_after(&replies->nodes[1]);
        judge_time(sim, client, replies->nodes[2].integer, position);
        break;
    case SIM_JOBS_WRITE:
    case SIM_JOBS_GRANT: sim->jobs.acknowledged[__builtin_ctz(client->slots)] = client->fact; break;
    case SIM_JOBS_REVOKE:
        check_jobs_missed(sim, client->fact, position);
        sim->jobs.acknowledged[USER_SLOT] = 0;
        break;
    case SIM_JOBS_CROSS:
    case SIM_JOBS_FLUSH: break;
    }
}

static bool begins_with(struct slice text, const char *prefix)
{
    return text.size >= strlen(prefix) && memcmp(text.data, prefix, strlen(prefix)) == 0;
}

/* Faults explain most errors, but none of these: no limit is near, and a restart excludes its cause. */
static bool is_error(struct sim *sim, const struct resp_node *node)
{
    if (node->kind != RESP_ERROR) return false;
    if (begins_with(node->text, "TOOBIG") || begins_with(node->text, "ERR user_script") ||
        begins_with(node->text, "TRYAGAIN the command was restarted"))
        sim_fail(sim, "jobs: %.*s", (int)node->text.size, (const char *)node->text.data);
    return true;
}

void sim_jobs_bytes(struct sim *sim, uint32_t number, struct slice bytes)
{
    struct sim_jobs_client *client = &sim->jobs.list[number - SIM_JOBS_FIRST];
    struct resp_reply replies[3] = {{0}};
    const uint32_t expected = !client->is_selected ? 2 : is_bracketed(client->op) ? 3 : 1;
    uint32_t count = 0;
    bool has_error = false;
    buf_append(&client->in, bytes.data, bytes.size);
    for (uint64_t at = 0; count < expected; at += replies[count++].size) {
        if (resp_read(&replies[count], slice_of(client->in.data + at, client->in.size - at)) !=
            RESP_OK)
            break;
        has_error |= is_error(sim, replies[count].nodes);
    }
    if (count == expected && !has_error && !client->is_selected) {
        client->in.size = 0;
        send_operation(sim, client);
    } else if (count == expected) {
        if (!has_error) judge(sim, client, replies);
        hang_up(sim, client);
    }
    for (uint32_t i = 0; i < 3; i++) resp_reply_close(&replies[i]);
}

void sim_jobs_lost(struct sim *sim, uint32_t number)
{
    struct sim_jobs_client *client = &sim->jobs.list[number - SIM_JOBS_FIRST];
    client->conn = NULL;
    hang_up(sim, client);
}

/* ---- the run --------------------------------------------------------------------------------------------- */

void sim_jobs_start(struct sim *sim)
{
    sim->jobs.prng = prng_seed(hash64_seeded("jobs", 4, sim->options.seed));
    sim->clients.flush_max = 0; /* FLUSHALL would reset the counter. */
    /* A node may be frozen for longer than the default, and a deadlock must not end by itself. */
    for (uint32_t i = 0; i < SIM_NODES_MAX; i++) sim->nodes[i].config.script_time_ms = 3600000;
    for (uint32_t i = 0; i < SIM_JOBS_CLIENTS; i++) hang_up(sim, &sim->jobs.list[i]);
}

static bool is_all_answered(struct sim *sim)
{
    for (uint32_t i = 0; i < SIM_JOBS_CLIENTS; i++) {
        if (sim->jobs.list[i].conn != NULL) return false;
    }
    return true;
}

void sim_jobs_finish(struct sim *sim)
{
    for (uint32_t i = 0; i < SIM_JOBS_CLIENTS; i++) hang_up(sim, &sim->jobs.list[i]);
    sim->jobs.is_healed = true;
    sim_run_for(sim, HEALED_MS);
    sim->jobs.is_final = true;
    if (!sim_run_until_true(sim, FINISH_MS, is_all_answered))
        sim_fail(sim, "jobs: a client gets no reply in a healthy cluster");
}

void sim_jobs_close(struct sim *sim)
{
    for (uint32_t i = 0; i < SIM_JOBS_CLIENTS; i++) buf_close(&sim->jobs.list[i].in);
    check_jobs_close(&sim->jobs.model);
}
