#include "tests/sim/sim_token_feed.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "storage/base/hash.h"
#include "tests/sim/sim.h"

#define CONNECTION_MS_MAX 2000u
#define RETRY_MS 100u

/* Returns the position of the first put of @account from @at on, or the end of the log. */
static uint64_t next_put(const struct sim_bank *bank, uint32_t account, uint64_t at)
{
    while (at < bank->change_count &&
           (bank->changes[at].account != account || bank->changes[at].value.txn == 0))
        at++;
    return at;
}

static void take_put(struct sim *sim, struct slice key, struct slice value)
{
    struct sim_token_feed *feed = &sim->token_feed;
    const struct sim_bank *bank = &sim->bank;
    const uint32_t account = (uint32_t)(key.data[1] - '0');
    const uint64_t txn = strtoull((const char *)value.data + 1, NULL, 10);
    CHECK(account < SIM_BANK_ACCOUNTS);
    uint64_t at = next_put(bank, account, feed->allowed[account]);
    while (at < feed->required[account] && bank->changes[at].value.txn != txn)
        at = next_put(bank, account, at + 1);
    if (at >= bank->change_count || bank->changes[at].value.txn != txn)
        sim_fail(sim, "a feed with tokens delivers transfer %" PRIu64 " of account %u out of order",
                 txn, account);
    feed->allowed[account] = feed->required[account] = at + 1;
    sim->counts.token_changes++;
}

static void take_token(struct sim *sim, struct slice token)
{
    struct sim_token_feed *feed = &sim->token_feed;
    for (uint32_t i = 0; i < SIM_BANK_ACCOUNTS && feed->token[0] == 0; i++)
        feed->required[i] = sim->bank.change_count;
    CHECK(token.size < sizeof feed->token);
    (void)snprintf(feed->token, sizeof feed->token, "%.*s", (int)token.size,
                   (const char *)token.data);
}

/* False if the feed has ended, or is one of a whole database. */
static bool take_message(struct sim *sim, const char *text, const struct resp_node *nodes)
{
    if (nodes->kind == RESP_ERROR || slice_equal(nodes[1].text, slice_text("kv.closed"))) {
        sim_note(sim, "the feed with tokens ends: %s", text);
        if (strstr(text, "COMPACTED") != NULL) sim->token_feed.token[0] = 0;
        return false;
    }
    const struct resp_node *token = &nodes[nodes->count == 2 ? 2 : 3];
    if (token->kind != RESP_BULK) return false;
    take_token(sim, token->text);
    for (uint64_t at = 5; at < nodes->span && !sim_shard_has_gap(sim); at += nodes[at].span) {
        if (slice_equal(nodes[at + 1].text, slice_text("put")))
            take_put(sim, nodes[at + 2].text, nodes[at + 3].text);
    }
    return true;
}

static void wake(struct sim_session *session, bool is_timer)
{
    struct sim *sim = session->sim;
    struct sim_token_feed *feed = &sim->token_feed;
    for (const char *text; (text = sim_session_receive(session, 0))[0] != 0;) {
        if (!take_message(sim, text, session->reply.nodes)) sim_session_disconnect(session);
    }
    if (is_timer &&
        sim_session_connect(session, (uint32_t)prng_below(&feed->prng, sim->node_count))) {
        sim_session_send(session, "KV.WATCH RANGE m0 m5 PROGRESS 200 %s %s",
                         feed->token[0] != 0 ? "FROM" : "", feed->token);
        sim_session_wake_in(session, 1 + prng_below(&feed->prng, CONNECTION_MS_MAX));
    }
    if (session->conn == NULL) sim_session_wake_in(session, RETRY_MS);
}

void sim_token_feed_start(struct sim *sim)
{
    struct sim_session *session = sim_session_create(sim);
    sim->token_feed.prng = prng_seed(hash64_seeded("token", 5, sim->options.seed));
    session->wake = wake;
    sim_session_wake_in(session, 0);
}

bool sim_token_feed_finished(struct sim *sim)
{
    const struct sim_token_feed *feed = &sim->token_feed;
    if (feed->token[0] == 0 || sim_shard_has_gap(sim)) return true;
    for (uint32_t i = 0; i < SIM_BANK_ACCOUNTS; i++) {
        if (next_put(&sim->bank, i, feed->required[i]) < sim->bank.change_count) return false;
    }
    return true;
}
