/* Tests of client IDs. */
#include "node/runtime/context.h"
#include "node/session/client_id.h"
#include "node/session/sessions.h"
#include "tests/test.h"

#define NOW_MS 1800000000000u

static struct peers peers;
static struct sessions sessions;
static struct core core = {.peers = &peers, .sessions = &sessions};

static uint64_t first_id(uint64_t wall_ms)
{
    sessions.client_sequence = 0;
    core.wall_ms = wall_ms;
    return client_id_next(&core);
}

TEST(client_id, members_that_prefer_the_same_tag_get_different_ids)
{
    uint64_t ids[PEERS_MAX + 1];
    peers.count = PEERS_MAX;
    for (uint64_t self = 0; self <= PEERS_MAX; self++) {
        peers.self.node_id = self * 64 + 60;
        for (uint32_t i = 0; i < PEERS_MAX; i++)
            peers.list[i].identity.node_id = (self + 1 + i) % (PEERS_MAX + 1) * 64 + 60;
        ids[self] = first_id(NOW_MS);
        for (uint32_t i = 0; i < self; i++) EXPECT_TRUE(ids[i] != ids[self]);
    }
}

TEST(client_id, a_wrong_clock_neither_repeats_an_id_nor_exceeds_a_double)
{
    const uint64_t id = first_id(NOW_MS);
    core.wall_ms -= 1000;
    EXPECT_TRUE(client_id_next(&core) > id);
    peers.self.incarnation++;
    EXPECT_TRUE(first_id(NOW_MS) != id);
    EXPECT_TRUE(first_id(0) > 0);
    EXPECT_TRUE(first_id(100 * NOW_MS) < 1ull << 53);
}
