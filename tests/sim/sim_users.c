#include "tests/sim/sim_users.h"

#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "tests/sim/sim.h"

#define PATIENCE_MS 2500u
#define USERS_MAX_RUN 40u

static uint32_t asker(const struct sim_users *users)
{
    return users->stage == SIM_USERS_GRANT || users->stage == SIM_USERS_REVOKE ? 0 : 1;
}

static void step_in(struct sim *sim, uint64_t ms)
{
    sim_schedule(sim, sim->now + ms * SIM_MS, SIM_EVENT_CLIENT, SIM_USERS_FIRST, ++sim->users.step);
}

static void hang_up(struct sim *sim, uint32_t at)
{
    if (sim->users.conns[at] != NULL) sim_net_end(sim, sim->users.conns[at], 0);
    sim->users.conns[at] = NULL;
}

/* A grant without an answer may come to pass after the revocation: so its user is left alone. */
static void next_user(struct sim *sim)
{
    struct sim_users *users = &sim->users;
    users->is_asking = false;
    users->in.size = 0;
    users->stage = SIM_USERS_GRANT;
    users->number++;
    step_in(sim, 1 + prng_below(&users->prng, 800));
}

static void write_request(struct sim_users *users, struct buf *out)
{
    static const char *const uses[] = {"GET", "KV.GET", "INCR", "KV.HISTORY", "KV.TXN IF 1 EXISTS"};
    static const char *const revocations[] = {"off", "resetkeys", "nocommands"};
    const char *use = uses[prng_below(&users->prng, 5)];
    const uint64_t way = prng_below(&users->prng, 5);
    switch (users->stage) {
    case SIM_USERS_GRANT:
        buf_printf(out, "ACL SETUSER u%u on >secret ~u:* +@all", users->number);
        break;
    case SIM_USERS_LOG_IN: buf_printf(out, "AUTH u%u secret", users->number); break;
    case SIM_USERS_FOREIGN: buf_printf(out, "%s v:1", use); break;
    case SIM_USERS_OWN:
    case SIM_USERS_AFTER: buf_printf(out, "%s u:1", use); break;
    case SIM_USERS_REVOKE:
        buf_printf(out, "ACL %s u%u %s", way < 3 ? "SETUSER" : "DELUSER", users->number,
                   way < 3 ? revocations[way] : "");
        break;
    }
    buf_text(out, "\r\n");
}

void sim_users_step(struct sim *sim, uint64_t step)
{
    struct sim_users *users = &sim->users;
    struct buf out = {0};
    const uint32_t at = asker(users);
    if (step != users->step) return;
    if (users->is_asking || users->stage <= SIM_USERS_LOG_IN) hang_up(sim, at);
    if (users->is_final || users->number >= USERS_MAX_RUN) return;
    if (!users->is_asking && users->stage <= SIM_USERS_LOG_IN) {
        users->conns[at] = sim_net_dial_client(sim, SIM_USERS_FIRST + at,
                                               (uint32_t)prng_below(&users->prng, sim->node_count));
    }
    if (users->conns[at] == NULL) {
        next_user(sim);
        return;
    }
    write_request(users, &out);
    CHECK(sim_net_send(sim, users->conns[at], 0, out.data, out.size) == out.size);
    buf_close(&out);
    users->is_asking = true;
    step_in(sim, PATIENCE_MS);
}

void sim_users_bytes(struct sim *sim, struct slice bytes)
{
    struct sim_users *users = &sim->users;
    buf_append(&users->in, bytes.data, bytes.size);
    if (sim_client_reply_size(buf_slice(&users->in)) == 0) return;
    const bool is_served = users->in.data[0] != '-';
    const bool is_denied = users->in.size > 7 && (memcmp(users->in.data, "-NOPERM", 7) == 0 ||
                                                  memcmp(users->in.data, "-NOAUTH", 7) == 0);
    const bool may = users->stage != SIM_USERS_FOREIGN && users->stage != SIM_USERS_AFTER;
    if (may ? is_denied : is_served) {
        sim_fail(sim, "user u%u at stage %d was answered %.*s", users->number, (int)users->stage,
                 (int)users->in.size, (const char *)users->in.data);
    }
    users->refused += users->stage == SIM_USERS_AFTER && is_denied;
    if (users->stage == SIM_USERS_AFTER || (may && !is_served)) {
        next_user(sim);
        return;
    }
    users->stage++;
    users->is_asking = false;
    users->in.size = 0;
    step_in(sim, users->stage == SIM_USERS_REVOKE ? prng_below(&users->prng, 500) : 0);
}

void sim_users_lost(struct sim *sim, uint32_t client)
{
    struct sim_users *users = &sim->users;
    users->conns[client - SIM_USERS_FIRST] = NULL;
    if (users->is_asking && asker(users) == client - SIM_USERS_FIRST) next_user(sim);
}

void sim_users_start(struct sim *sim)
{
    sim->users.prng = prng_seed(hash64_seeded("users", 5, sim->options.seed));
    if (prng_below(&sim->users.prng, 3) == 0) next_user(sim);
}
