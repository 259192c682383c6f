#include "tests/sim/sim_large.h"

#include <inttypes.h>

#include "node/resp/resp.h"
#include "storage/base/hash.h"
#include "tests/sim/sim.h"

#define PATIENCE_MS 1500u
#define HEALED_MS 500u
#define FINISH_MS 10000u
#define WRITERS 2u
#define PADDING_SIZE 12000u
/* The other workloads use neither of these databases in such a run. */
#define DATABASE SIM_LARGE_DATABASE
#define SPARE_DATABASE 15u
#define KEYS "g0 g1 g2 g3 g4 g5"

enum write_flag { WRITE_LOGGED = 1, WRITE_REFUSED = 2, WRITE_IN_SPARE = 4 };

/* ARGV: the number of the write; a TTL or 0; padding, with which the write set needs several chunks. */
#define WRITE_SCRIPT                                                                               \
    "for i = 0, 5 do "                                                                             \
    "  redis.call('set', 'g' .. i, ARGV[1]) "                                                      \
    "  if ARGV[2] ~= '0' then redis.call('pexpire', 'g' .. i, ARGV[2]) end "                       \
    "  for _ = 1, ARGV[3] and 5 or 0 do "                                                          \
    "    redis.call('set', 'pad', ARGV[3]) redis.call('del', 'pad') end "                          \
    "end"
#define READ_SCRIPT                                                                                \
    "local all = {} for i = 1, 6 do all[i] = redis.call('get', 'g' .. 6 - i) "                     \
    "for _ = 1, ARGV[1] do redis.call('pubsub', 'numpat') end end return all"

static uint64_t below(struct sim *sim, uint64_t bound)
{
    return prng_below(&sim->large.prng, bound);
}

static bool begins_with(struct slice text, const char *prefix)
{
    return text.size >= strlen(prefix) && memcmp(text.data, prefix, strlen(prefix)) == 0;
}

static void step_in(struct sim *sim, struct sim_large_client *client, uint64_t us)
{
    const uint32_t number = SIM_LARGE_FIRST + (uint32_t)(client - sim->large.list);
    sim_schedule(sim, sim->now + us, SIM_EVENT_CLIENT, number, ++client->step);
}

static void hang_up(struct sim *sim, struct sim_large_client *client)
{
    if (client->conn != NULL) sim_net_end(sim, client->conn, 0);
    client->conn = NULL;
    client->in.size = 0;
    client->op = SIM_LARGE_OTHER;
    step_in(sim, client, 1 + below(sim, (client < sim->large.list + WRITERS ? 60 : 15) * SIM_MS));
}

/* ---- the log --------------------------------------------------------------------------------- */

static void note_write(struct sim *sim, uint64_t write, enum write_flag flag)
{
    CHECK(write > 0 && write <= sim->large.writes.size);
    uint8_t *flags = &sim->large.writes.data[write - 1];
    if (*flags != 0) sim_fail(sim, "large: write %" PRIu64 " is logged twice or refused", write);
    *flags |= (uint8_t)flag;
}

/* True if @write was in the other database before. A SWAPDB across shards logs the keys again. */
static bool note_location(struct sim_large *large, uint64_t write, uint32_t database)
{
    if (write == 0) return false;
    uint8_t *flags = &large->writes.data[write - 1];
    const bool has_moved = ((*flags & WRITE_IN_SPARE) != 0) != (database == SPARE_DATABASE);
    if (has_moved) *flags ^= WRITE_IN_SPARE;
    return has_moved;
}

/* The first key stands for the group. An expiry adds no state, because a key is gone before it is deleted. */
void sim_large_effect(struct sim *sim, uint32_t database, const struct effect *effect)
{
    struct sim_large *large = &sim->large;
    struct sim_large_state *state = &large->databases[database];
    const bool is_first = !space_has_elements(effect->space) &&
                          slice_equal(effect->key, slice_text("g0"));
    if (!large->is_on || (effect->flags & EFFECT_FLAG_EXPIRED) != 0) return;
    if (effect->kind == EFFECT_FLUSH || (is_first && effect->kind == EFFECT_DELETE)) {
        *state = (struct sim_large_state){0};
    } else if (is_first && effect->kind == EFFECT_PUT) {
        int64_t write = 0;
        CHECK(slice_int64(effect->value, &write));
        if (!note_location(&sim->large, (uint64_t)write, database))
            note_write(sim, (uint64_t)write, WRITE_LOGGED);
        *state = (struct sim_large_state){(uint64_t)write, effect->expiry_ms != 0};
    } else if (is_first) {
        state->expires = true;
    } else {
        return;
    }
    buf_append(&large->states, &large->databases[DATABASE], sizeof *state);
}

void sim_large_swap(struct sim *sim, uint32_t database)
{
    struct sim_large *large = &sim->large;
    const struct sim_large_state spare = large->databases[SPARE_DATABASE];
    if (!large->is_on || database != DATABASE) return;
    large->databases[SPARE_DATABASE] = large->databases[DATABASE];
    large->databases[DATABASE] = spare;
    for (uint32_t i = DATABASE; i <= SPARE_DATABASE; i++)
        (void)note_location(large, large->databases[i].write, i); /* Both have moved. */
    buf_append(&large->states, &spare, sizeof spare);
}

/* ---- requests -------------------------------------------------------------------------------- */

static void put_write(struct sim *sim, struct sim_large_client *client, struct buf *out)
{
    buf_u8(&sim->large.writes, 0);
    client->op = SIM_LARGE_WRITE;
    client->write = sim->large.writes.size;
    if (below(sim, 4) == 0) {
        buf_text(out, "MSET");
        for (uint32_t i = 0; i < SIM_LARGE_KEYS; i++)
            buf_printf(out, " g%u %" PRIu64, i, client->write);
        return;
    }
    buf_printf(out, "EVAL \"" WRITE_SCRIPT "\" 0 %" PRIu64 " %" PRIu64 " ", client->write,
               below(sim, 2) == 0 ? 0 : 1 + below(sim, 40));
    if (!sim->large.has_padded && below(sim, 200) == 0) {
        sim->large.has_padded = true;
        for (uint32_t i = 0; i < PADDING_SIZE; i++) buf_u8(out, (uint8_t)('a' + below(sim, 26)));
    }
}

static void put_change(struct sim *sim, struct sim_large_client *client, struct buf *out)
{
    const uint64_t roll = below(sim, 100);
    client->op = SIM_LARGE_OTHER;
    if (roll < 8) {
        buf_text(out, "FLUSHDB");
    } else if (roll < 10) {
        buf_printf(out, "SWAPDB %u %u", DATABASE, SPARE_DATABASE);
    } else if (roll < 13 && sim->has_faults) {
        buf_text(out, "KV.TRANSFER");
    } else if (roll < 20) {
        buf_text(out, "DEL " KEYS);
    } else {
        put_write(sim, client, out);
    }
}

/* A follower answers KV.GET by itself. */
static void put_read(struct sim *sim, struct sim_large_client *client, struct buf *out)
{
    const uint64_t way = below(sim, 11);
    client->op = way < 3 ? SIM_LARGE_READ_EACH : way < 6 ? SIM_LARGE_READ_ALL : SIM_LARGE_COUNT;
    if (way < 3) {
        client->reply_count = 2;
        buf_printf(out, "%s g0\r\nKV.GET g%" PRIu64, way == 0 ? "GET" : "KV.GET",
                   1 + below(sim, SIM_LARGE_KEYS - 1));
    }
    if (way == 3) buf_text(out, "MGET " KEYS);
    if (way == 4 || way == 5)
        buf_printf(out, "EVAL_RO \"" READ_SCRIPT "\" 0 %u", way == 4 ? 0 : 20);
    if (way == 6) {
        client->op = SIM_LARGE_LIST;
        buf_text(out, "KEYS *");
    }
    if (way == 7) buf_text(out, "EXISTS " KEYS);
    if (way == 8) buf_text(out, "DBSIZE");
    if (way > 8) {
        client->op = SIM_LARGE_WATCH;
        client->reply_count = 2;
        buf_text(out, "WATCH g5\r\nGET g5");
    }
}

static void send_next(struct sim *sim, struct sim_large_client *client)
{
    struct buf out = {0};
    client->reply_count = 1;
    client->floor = sim->large.floor;
    if (!client->is_selected) {
        buf_printf(&out, "SELECT %u", DATABASE);
    } else if (client->op == SIM_LARGE_WATCHING) {
        client->op = SIM_LARGE_EXEC;
        client->reply_count = 3;
        buf_text(&out, "MULTI\r\nGET other\r\nEXEC");
    } else if (client < sim->large.list + WRITERS) {
        put_change(sim, client, &out);
    } else {
        put_read(sim, client, &out);
    }
    sim_note(sim, "large: client %u asks n%u: %.*s", (uint32_t)(client - sim->large.list),
             client->conn->to + 1, out.size < 300 ? (int)out.size : 300, (const char *)out.data);
    buf_text(&out, "\r\n");
    CHECK(sim_net_send(sim, client->conn, 0, out.data, out.size) == out.size);
    buf_close(&out);
    step_in(sim, client, PATIENCE_MS * SIM_MS);
}

void sim_large_step(struct sim *sim, uint32_t number, uint64_t step)
{
    struct sim_large_client *client = &sim->large.list[number - SIM_LARGE_FIRST];
    const bool is_new = client->conn == NULL;
    if (step != client->step || (sim->large.is_final && client->op != SIM_LARGE_WATCHING)) return;
    if (is_new) {
        client->conn = sim_net_dial_client(sim, number, (uint32_t)below(sim, sim->node_count));
        client->is_selected = false;
    }
    if (client->conn != NULL && (is_new || client->op == SIM_LARGE_WATCHING)) {
        send_next(sim, client);
    } else {
        hang_up(sim, client);
    }
}

/* ---- replies --------------------------------------------------------------------------------- */

#define ANY_WRITE UINT64_MAX
#define PARTLY_EXPIRED (UINT64_MAX - 1)

static bool explains(const struct sim_large_state *state, bool has_expired, uint64_t write)
{
    if (write == PARTLY_EXPIRED) return state->expires;
    const uint64_t shown = has_expired && state->expires ? 0 : state->write;
    return write == ANY_WRITE ? shown != 0 : shown == write;
}

/* While a job pauses expiry, a follower expires each key only when its deletion arrives. */
static bool is_read_by_follower(const struct sim_large_client *client)
{
    return client->op == SIM_LARGE_READ_EACH || client->op == SIM_LARGE_LIST;
}

/* The client saw the keys of @write, or none if that is 0. The earliest position that explains it is assumed. */
static void saw(struct sim *sim, struct sim_large_client *client, uint64_t write)
{
    struct sim_large *large = &sim->large;
    const struct sim_large_state *states = (const struct sim_large_state *)large->states.data;
    if (sim_shard_has_gap(sim)) return;
    if (is_read_by_follower(client)) client->floor -= client->floor % 2;
    for (uint64_t at = client->floor; at < 2 * (large->states.size / sizeof *states); at++) {
        if (!explains(&states[at / 2], at % 2 == 1, write)) continue;
        client->floor = at;
        if (at > large->floor) large->floor = at;
        return;
    }
    sim_fail(sim,
             "large: n%u shows write %" PRId64 ", which is no state from position %" PRIu64 " on",
             client->conn->to + 1, (int64_t)write, client->floor);
}

static uint64_t write_of(const struct resp_node *node)
{
    int64_t write = 0;
    if (node->kind == RESP_ARRAY) node++; /* KV.GET */
    if (node->kind != RESP_NULL) CHECK(slice_int64(node->text, &write));
    return (uint64_t)write;
}

static void judge(struct sim *sim, struct sim_large_client *client, const struct resp_node *reply)
{
    const uint64_t count = reply->kind == RESP_INT ? (uint64_t)reply->integer : reply->count;
    switch (client->op) {
    case SIM_LARGE_WRITE: saw(sim, client, client->write); break;
    case SIM_LARGE_READ_EACH: saw(sim, client, write_of(reply)); break;
    case SIM_LARGE_READ_ALL:
        CHECK(count == SIM_LARGE_KEYS);
        for (uint32_t i = 2; i <= SIM_LARGE_KEYS; i++) {
            if (write_of(&reply[i]) != write_of(&reply[1]))
                sim_fail(sim,
                         "large: a read shows a part of a transaction: write %" PRIu64
                         " in value 1, %" PRIu64 " in value %u",
                         write_of(&reply[1]), write_of(&reply[i]), i);
        }
        saw(sim, client, write_of(&reply[1]));
        break;
    case SIM_LARGE_LIST:
        saw(sim, client, count == 0 ? 0 : count == SIM_LARGE_KEYS ? ANY_WRITE : PARTLY_EXPIRED);
        break;
    case SIM_LARGE_COUNT:
        if (count != 0 && count != SIM_LARGE_KEYS)
            sim_fail(sim, "large: only %" PRIu64 " keys of the group exist", count);
        saw(sim, client, count == 0 ? 0 : ANY_WRITE);
        break;
    case SIM_LARGE_WATCH:
        if (reply->kind != RESP_SIMPLE) client->write = write_of(reply);
        break;
    case SIM_LARGE_EXEC: /* Its success says that the watched key is unchanged. */
        if (reply->kind == RESP_ARRAY) saw(sim, client, client->write);
        break;
    case SIM_LARGE_WATCHING:
    case SIM_LARGE_OTHER: break;
    }
}

static void judge_error(struct sim *sim, const struct sim_large_client *client, struct slice text)
{
    if (!client->is_selected || client->op != SIM_LARGE_WRITE || begins_with(text, "UNCERTAIN"))
        return;
    if (begins_with(text, "ERR user_script") ||
        (begins_with(text, "TOOBIG") && !begins_with(text, "TOOBIG the script ran for")))
        sim_fail(sim, "large: %.*s", (int)text.size, (const char *)text.data);
    note_write(sim, client->write, WRITE_REFUSED);
}

void sim_large_bytes(struct sim *sim, uint32_t number, struct slice bytes)
{
    struct sim_large_client *client = &sim->large.list[number - SIM_LARGE_FIRST];
    struct resp_reply reply = {0};
    buf_append(&client->in, bytes.data, bytes.size);
    while (client->in.size > 0 && resp_read(&reply, buf_slice(&client->in)) == RESP_OK) {
        const bool is_error = reply.nodes->kind == RESP_ERROR;
        if (is_error) judge_error(sim, client, reply.nodes->text);
        if (!is_error && client->is_selected) judge(sim, client, reply.nodes);
        buf_shift(&client->in, reply.size);
        if (!is_error && !client->is_selected) {
            client->is_selected = true;
            send_next(sim, client);
        } else if (is_error || (--client->reply_count == 0 && client->op != SIM_LARGE_WATCH)) {
            hang_up(sim, client);
        } else if (client->reply_count == 0) {
            client->op = SIM_LARGE_WATCHING;
            step_in(sim, client, below(sim, 20 * SIM_MS));
        }
    }
    resp_reply_close(&reply);
}

void sim_large_lost(struct sim *sim, uint32_t number)
{
    struct sim_large_client *client = &sim->large.list[number - SIM_LARGE_FIRST];
    client->conn = NULL;
    hang_up(sim, client);
}

/* ---- the run --------------------------------------------------------------------------------- */

void sim_large_start(struct sim *sim)
{
    struct sim_large *large = &sim->large;
    large->prng = prng_seed(hash64_seeded("large", 5, sim->options.seed));
    buf_append(&large->states, &large->databases[DATABASE], sizeof *large->databases);
    /* A transfer of the bank has two effects. */
    const uint32_t effects_max = below(sim, 3) > 0 ? 1 : 2 + (uint32_t)below(sim, 4);
    for (uint32_t i = 0; i < SIM_NODES_MAX; i++)
        sim->nodes[i].config.entry_effects_max = effects_max;
    for (uint32_t i = 0; i < SIM_LARGE_CLIENTS; i++) hang_up(sim, &large->list[i]);
}

static bool is_all_answered(struct sim *sim)
{
    for (uint32_t i = 0; i < SIM_LARGE_CLIENTS; i++) {
        if (sim->large.list[i].conn != NULL) return false;
    }
    return true;
}

void sim_large_finish(struct sim *sim)
{
    for (uint32_t i = 0; i < SIM_LARGE_CLIENTS; i++) hang_up(sim, &sim->large.list[i]);
    sim_run_for(sim, HEALED_MS);
    sim->large.is_final = true;
    if (!sim_run_until_true(sim, FINISH_MS, is_all_answered))
        sim_fail(sim, "large: a client gets no reply in a healthy cluster");
}

void sim_large_close(struct sim *sim)
{
    for (uint32_t i = 0; i < SIM_LARGE_CLIENTS; i++) buf_close(&sim->large.list[i].in);
    buf_close(&sim->large.states);
    buf_close(&sim->large.writes);
}
