/* Leader leases on one replica, whose peers are played by the test. */
#include "storage/store_ballot.h"
#include "tests/raft/lone.h"

#define DURATION_MS (CLUSTER_ELECTION_MS / 2)

static struct lone lone;

static enum err give(uint8_t type, uint64_t from, uint64_t term, uint64_t sent_ms,
                     uint64_t duration_ms)
{
    uint8_t body[24];
    put_u64(body, term);
    put_u64(body + 8, sent_ms);
    put_u64(body + 16, duration_ms);
    const struct wire_frame frame = {
        .type = type, .from = from, .to = 1, .body = slice_of(body, sizeof body)};
    /* The time that the event loop has cached. */
    return replica_receive(lone.replica, &frame, lone.replica->now_ms);
}

static struct peer *peer_of(uint64_t id)
{
    return peers_find(&lone.node->peers, id);
}

/* ---- leader -------------------------------------------------------------------------------------- */

static void grant_from(uint64_t from)
{
    EXPECT_EQ(
        give(WIRE_LEASE_GRANT, from, replica_term(lone.replica), lone.cluster->now, DURATION_MS),
        OK);
}

static void acknowledge(uint64_t from)
{
    EXPECT_EQ(lone_answer(&lone, from, 0, store_last_index(lone.node->store)), OK);
    lone_sync(&lone);
}

static void begin_as_leader(void)
{
    lone_open(&lone, 0);
    lone_lead(&lone);
    acknowledge(2);
    lease_tick(lone.replica, true);
}

/* Returns true if a read is confirmed in the same iteration. The cached time does not advance. */
static bool reads_locally(void)
{
    const uint64_t number = replica_read_request(lone.replica);
    EXPECT_EQ(replica_turn(lone.replica, lone.replica->now_ms), OK);
    return replica_read_confirmed(lone.replica) >= number;
}

TEST(lease, reads_need_no_messages_while_the_lease_is_held_and_enabled)
{
    begin_as_leader();
    EXPECT_FALSE(reads_locally());
    grant_from(2);
    lone_drop(&lone);
    EXPECT_TRUE(reads_locally());
    EXPECT_EQ(peer_queued(peer_of(2)) + peer_queued(peer_of(3)), 0);
    EXPECT_EQ(replica_stats(lone.replica).lease_reads, 1);
    lease_tick(lone.replica, false);
    EXPECT_FALSE(reads_locally());
    lone_close(&lone);
}

TEST(lease, lasts_for_80_percent_of_the_grant_counted_from_the_request)
{
    begin_as_leader();
    const uint64_t sent_ms = lone.cluster->now;
    lone.cluster->now += 78;
    EXPECT_EQ(give(WIRE_LEASE_GRANT, 2, replica_term(lone.replica), sent_ms, 100), OK);
    EXPECT_TRUE(reads_locally());
    lone.cluster->now++;
    EXPECT_FALSE(reads_locally());
    lone_close(&lone);
}

TEST(lease, stale_and_malformed_grants_do_not_count)
{
    begin_as_leader();
    const uint64_t term = replica_term(lone.replica);
    const uint64_t now_ms = lone.cluster->now;
    const struct wire_frame empty = {.type = WIRE_LEASE_GRANT, .from = 2};
    EXPECT_EQ(give(WIRE_LEASE_GRANT, 2, term - 1, now_ms, DURATION_MS), OK);
    EXPECT_EQ(give(WIRE_LEASE_GRANT, 2, term, now_ms + 1, DURATION_MS), ERR_CORRUPT);
    EXPECT_EQ(give(WIRE_LEASE_GRANT, 2, term, now_ms, DURATION_MS + 1), ERR_CORRUPT);
    EXPECT_EQ(give(WIRE_LEASE_GRANT, 2, term, now_ms, 0), ERR_CORRUPT);
    EXPECT_EQ(replica_receive(lone.replica, &empty, now_ms), ERR_CORRUPT);
    EXPECT_FALSE(reads_locally());
    lone_close(&lone);
}

TEST(lease, is_not_requested_from_an_older_release)
{
    begin_as_leader();
    peer_of(2)->level = WIRE_LEVEL;
    peer_of(3)->level = WIRE_LEVEL_TYPES;
    lone_drop(&lone);
    lone.cluster->now += CLUSTER_HEARTBEAT_MS;
    lease_tick(lone.replica, true);
    EXPECT_TRUE(peer_queued(peer_of(2)) > 0);
    EXPECT_EQ(peer_queued(peer_of(3)), 0);
    lone_close(&lone);
}

TEST(lease, a_failed_transfer_suspends_it_until_the_next_commit)
{
    uint64_t index = 0;
    begin_as_leader();
    grant_from(3);
    EXPECT_EQ(replica_transfer(lone.replica, 2, lone.cluster->now), OK);
    EXPECT_FALSE(reads_locally());
    for (uint32_t i = 0; i < 2 * CLUSTER_ELECTION_MS; i++) {
        lone_run(&lone, 1);
        acknowledge(3);
    }
    EXPECT_FALSE(replica_transferring(lone.replica));
    grant_from(3);
    EXPECT_EQ(cluster_submit(lone.cluster, 0, 10, &index), OK);
    EXPECT_FALSE(reads_locally());
    acknowledge(3);
    EXPECT_TRUE(reads_locally());
    lone_close(&lone);
}

TEST(lease, only_voters_of_the_newest_configuration_count)
{
    begin_as_leader();
    grant_from(3);
    EXPECT_EQ(cluster_change(lone.cluster, 0, 2, GUARD_STANDBY), OK);
    EXPECT_FALSE(reads_locally());
    grant_from(2);
    EXPECT_TRUE(reads_locally());
    lone_close(&lone);
}

/* ---- follower ------------------------------------------------------------------------------------ */

/* Node 2 leads term 2. */
static void begin_as_follower(void)
{
    lone_open(&lone, 0);
    EXPECT_EQ(lone_append(&lone, 2, 2, 1, 1, 1, NULL, 0), OK);
}

static bool grants(uint64_t to, uint64_t term, uint64_t duration_ms)
{
    lone_drop(&lone);
    EXPECT_EQ(give(WIRE_LEASE, to, term, 1, duration_ms), OK);
    return peer_queued(peer_of(to)) > 0;
}

static bool votes(bool is_transfer)
{
    struct message message = {.type = WIRE_VOTE,
                              .version = 2,
                              .term = 3,
                              .candidate = 3,
                              .last_index = 1,
                              .last_term = 1,
                              .disrupt_leader = is_transfer};
    EXPECT_EQ(lone_give(&lone, 3, &message), OK);
    return lone_take(&lone, 3, WIRE_VOTE_RESULT, &message) && message.granted;
}

TEST(lease, only_a_follower_grants_and_only_to_its_leader)
{
    begin_as_follower();
    EXPECT_FALSE(grants(3, 2, DURATION_MS));
    EXPECT_FALSE(grants(2, 1, DURATION_MS));
    EXPECT_TRUE(grants(2, 2, UINT64_MAX));
    EXPECT_EQ(store_lease_ms(lone.node->store), DURATION_MS);
    lone_run(&lone, 2 * CLUSTER_ELECTION_MS);
    EXPECT_EQ(replica_role(lone.replica), REPLICA_CANDIDATE);
    EXPECT_FALSE(grants(2, 2, DURATION_MS));
    lone_close(&lone);
}

TEST(lease, a_promise_counts_from_receipt_and_blocks_votes_and_campaigns)
{
    begin_as_follower();
    lone.cluster->now += 2 * CLUSTER_ELECTION_MS;
    EXPECT_TRUE(grants(2, 2, DURATION_MS));
    lone_run(&lone, DURATION_MS - 1);
    EXPECT_EQ(replica_role(lone.replica), REPLICA_FOLLOWER);
    EXPECT_FALSE(votes(false));
    lone_run(&lone, 1);
    EXPECT_TRUE(votes(false));
    lone_close(&lone);
}

TEST(lease, the_longest_promise_survives_a_power_loss)
{
    begin_as_follower();
    EXPECT_TRUE(grants(2, 2, DURATION_MS));
    EXPECT_TRUE(grants(2, 2, 10));
    lone_restart(&lone);
    lone_run(&lone, DURATION_MS - 1);
    EXPECT_FALSE(votes(false));
    lone_run(&lone, 1);
    EXPECT_TRUE(votes(false));
    lone_close(&lone);
}

TEST(lease, a_node_that_no_longer_grants_votes_immediately_after_a_restart)
{
    begin_as_follower();
    EXPECT_TRUE(grants(2, 2, DURATION_MS));
    lone.cluster->now += DURATION_MS + LEASE_STORED_GRACE_MS;
    lease_tick(lone.replica, false);
    lone_sync(&lone);
    lone_restart(&lone);
    EXPECT_TRUE(votes(false));
    lone_close(&lone);
}

TEST(lease, a_transfer_overrides_a_promise_unless_the_candidate_runs_release_0_1)
{
    begin_as_follower();
    EXPECT_TRUE(grants(2, 2, DURATION_MS));
    peer_of(3)->level = 0;
    EXPECT_FALSE(votes(true));
    peer_of(3)->level = WIRE_LEVEL;
    EXPECT_TRUE(votes(true));
    lone_close(&lone);
}
