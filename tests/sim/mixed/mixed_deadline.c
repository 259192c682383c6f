/* mixed_deadline.c - seeds of --races in which a read spans a write in one shard and then a deadline in another.
 *
 * Free-running clients hardly ever get there: another read deletes the expired key first, or another write restarts the
 * read. So three clients take turns, with random keys and nodes, and the reader has a slow link to one shard. */
#include "tests/sim/mixed/mixed_inner.h"

#define CYCLE_MS 250u
#define LAG_MS 60u
#define READ_AT_MS 15u
#define WRITE_AT_MS (READ_AT_MS + LAG_MS + 15u) /* A first round or read has obtained the floors. */
#define BYSTANDERS 8u

enum role { EXPIRER, READER, WRITER, ROLES };

static bool searches(const struct mixed *mixed)
{
    return (mixed->features.race_families >> FAMILY_SEARCH & 1) != 0;
}

void mixed_deadline_choose_features(struct mixed *mixed)
{
    struct mixed_features *features = &mixed->features;
    *features = (struct mixed_features){.spans_deadlines = true,
                                        .families = features->families & ~(1u << FAMILY_ACL),
                                        .race_families = features->race_families,
                                        .database_count = 1,
                                        .member_count = features->member_count,
                                        .ttl_offset_ms = WRITE_AT_MS + LAG_MS / 6,
                                        .ttl_max_ms = LAG_MS / 2};
    mixed->client_count = ROLES;
    mixed->sim->options.time_ms *= 3;
}

uint32_t mixed_deadline_pause_ms(const struct mixed_client *client)
{
    const uint32_t turns_ms[ROLES] = {[READER] = READ_AT_MS, [WRITER] = WRITE_AT_MS};
    const uint64_t since_ms = mixed_now_ms(client->mixed) -
                              turns_ms[client - client->mixed->clients];
    const bool reads_again = client == client->mixed->clients + READER &&
                             !searches(client->mixed) && since_ms % CYCLE_MS >= LAG_MS &&
                             since_ms % CYCLE_MS < WRITE_AT_MS;
    return reads_again ? 0 : CYCLE_MS - (uint32_t)(since_ms % CYCLE_MS);
}

static void add_expiry(struct mixed_client *client)
{
    memset(client->mixed->sim->net.link_delay, 0, sizeof client->mixed->sim->net.link_delay);
    if (!searches(client->mixed)) {
        (void)mixed_request_fixed(client, CHECK_EXACT, "PSETEX ($S|$S|$N) $o $v", 0);
        return;
    }
    const uint64_t keys = mixed_request_fixed(client, CHECK_EXACT, "JSON.SET $J $ $j", 0)->keys;
    (void)mixed_request_fixed(client, CHECK_EXACT, "PEXPIRE $k $o",
                              (uint32_t)__builtin_ctzll(keys));
    /* A read index deletes the first key that has expired. */
    for (uint32_t i = 0; i < BYSTANDERS; i++)
        (void)mixed_request_fixed(client, CHECK_EXACT, "PSETEX ($S|$N|$L|$E|$Z|$H) $o $v", 0);
}

static void add_read(struct mixed_client *client)
{
    struct sim *sim = client->mixed->sim;
    const uint32_t shard = (uint32_t)(mixed_now_ms(client->mixed) / CYCLE_MS) %
                           (sim->core_count / sim->node_count);
    for (uint32_t to = 0; to < sim->node_count; to++)
        sim->net.link_delay[shard][client->node][to] = LAG_MS * SIM_MS;

    if (searches(client->mixed)) {
        (void)mixed_request_fixed(client, CHECK_SEARCH,
                                  "FT.SEARCH docs * SORTBY n LIMIT 0 9 RETURN 1 $.id", 0);
    } else {
        (void)mixed_request_fixed(client, CHECK_EXACT, "MGET $S $S $S $S $N", 0);
    }
}

void mixed_deadline_add_pipeline(struct mixed_client *client)
{
    switch (client - client->mixed->clients) {
    case EXPIRER: add_expiry(client); break;
    case READER: add_read(client); break;
    default:
        (void)mixed_request_fixed(
            client, CHECK_EXACT, searches(client->mixed) ? "JSON.SET $J $ $j" : "SET ($S|$S|$N) $v",
            0);
    }
}
