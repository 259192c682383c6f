/* F47: an older copy of a data directory is put back. What it forgot must count for nothing, however often it is
 * started, and whoever else has not met it. */
#include "tests/sim/scenario.h"

#include "node/replication/claim.h"
#include "node/runtime/context.h"
#include "raft/replica.h"
#include "storage/store.h"
#include "tests/sim/sim_copy.h"

static uint32_t patient;

static bool is_refused(struct sim *sim)
{
    const struct sim_node *node = &sim->nodes[patient];
    return node->core != NULL && core_refused(node->core);
}

static bool serves(struct sim *sim)
{
    const struct sim_node *node = &sim->nodes[patient];
    return node->core != NULL && core_serving(node->core, NULL);
}

/* Three nodes with something in their logs; the one behind the leader is the patient. */
static struct sim *begin(uint64_t seed, uint32_t fills)
{
    struct sim *sim = scenario_begin(3, 3, seed);
    scenario_fill(sim, fills);
    patient = (sim_leader(sim) + 1) % 3;
    return sim;
}

/* The patient, which is down, goes on from @image. */
static void put_back(struct sim *sim, const struct sim_image *image, bool is_outdated)
{
    struct sim_node *node = &sim->nodes[patient];
    sim_disk_put_image(&node->disk, image);
    node->durable.has_promises = false;
    node->is_outdated = is_outdated;
}

static void start_patient(struct sim *sim)
{
    EXPECT_TRUE(sim_start(sim, patient));
}

static void crash_patient(struct sim *sim)
{
    sim_crash(sim, patient, false);
    sim->nodes[patient].durable.has_promises = false;
}

/* A start that everybody has met. */
static void start_and_serve(struct sim *sim)
{
    start_patient(sim);
    EXPECT_TRUE(sim_run_until_true(sim, 5000, serves));
    sim_run_for(sim, 1000);
}

/* With @leader the others can elect again, and nothing is lost. */
static void start_leader(struct sim *sim, uint32_t leader, uint64_t value)
{
    EXPECT_TRUE(sim_start(sim, leader));
    EXPECT_TRUE(sim_wait_leader(sim, 5000));
    EXPECT_EQ(scenario_get(sim, patient, "k"), value);
}

/* Started @count times it is refused each time, and is still up at the end. */
static void expect_refused(struct sim *sim, uint32_t count, uint64_t ms)
{
    for (uint32_t i = 0; i < count; i++) {
        start_patient(sim);
        EXPECT_TRUE(sim_run_until_true(sim, 3000, is_refused));
        sim_run_for(sim, ms);
        EXPECT_TRUE(is_refused(sim));
        if (i + 1 < count) crash_patient(sim);
    }
}

/* The copy stays refused: the nodes do not come to the same state. */
static void end_unwell(struct sim *sim, struct sim_image *copy)
{
    scenario_healthy(sim);
    sim_image_close(copy);
    sim_destroy(sim);
}

static const char *ask_patient(struct sim *sim, const char *line)
{
    return sim_ask(sim, patient, 1000, line);
}

TEST(copy, f47_an_older_copy_is_refused_however_often_it_is_started)
{
    for (uint64_t seed = 1; seed <= 4; seed++) {
        struct sim *sim = begin(seed, 5);
        struct sim_image copy = {0};
        struct sim_image own = {0};
        const uint32_t leader = sim_leader(sim);
        crash_patient(sim);
        sim_disk_take_image(&sim->nodes[patient].disk, &copy);
        start_and_serve(sim);
        scenario_set(sim, NOBODY, "k", seed);
        crash_patient(sim);
        sim_disk_take_image(&sim->nodes[patient].disk, &own);
        put_back(sim, &copy, true);
        expect_refused(sim, 12, 300);
        EXPECT_TRUE(strstr(ask_patient(sim, "INFO raft"), "raft_refused_by:2\r\n") != NULL);
        EXPECT_TRUE(strstr(ask_patient(sim, "INFO raft"), "older copy") != NULL);
        /* Without the leader the third node would need its vote. */
        sim_crash(sim, leader, false);
        EXPECT_FALSE(sim_wait_leader(sim, 5000));
        start_leader(sim, leader, seed);
        /* The right directory is as good as ever. */
        crash_patient(sim);
        put_back(sim, &own, false);
        start_and_serve(sim);
        sim_image_close(&copy);
        sim_image_close(&own);
        scenario_end(sim);
    }
}

/* The third node was down while the directory was used, and takes the copy for the right one. Who knows better is
 * enough to keep the copy from electing anybody; and when its starts have been accepted by the one they are still
 * none that follow those that the other knows. */
TEST(copy, f47_one_node_that_knows_better_is_enough)
{
    for (uint64_t seed = 11; seed <= 14; seed++) {
        struct sim *sim = begin(seed, 5);
        struct sim_image copy = {0};
        const uint32_t leader = sim_leader(sim);
        const uint32_t other = (leader + 2) % 3;
        crash_patient(sim);
        sim_disk_take_image(&sim->nodes[patient].disk, &copy);
        sim_crash(sim, other, false);
        start_and_serve(sim);
        scenario_set(sim, other, "k", seed); /* on the leader and the patient only */
        crash_patient(sim);
        put_back(sim, &copy, true);
        EXPECT_TRUE(sim_start(sim, other));
        expect_refused(sim, 4, 1000);
        EXPECT_TRUE(strstr(ask_patient(sim, "INFO raft"), "raft_refused_by:1\r\n") != NULL);
        sim_crash(sim, leader, false);
        EXPECT_FALSE(sim_wait_leader(sim, 5000));
        start_leader(sim, leader, seed);
        end_unwell(sim, &copy);
    }
}

/* A copy of a running node: no start lies between it and what it lacks, but the leader knows what was acknowledged. */
TEST(copy, f47_a_copy_of_the_same_start_lacks_what_was_acknowledged)
{
    for (uint64_t seed = 21; seed <= 24; seed++) {
        struct sim *sim = begin(seed, 5);
        struct sim_image copy = {0};
        const uint32_t leader = sim_leader(sim);
        const uint32_t other = (leader + 2) % 3;
        sim_run_for(sim, 500);
        sim_disk_take_image(&sim->nodes[patient].disk, &copy);
        sim_crash(sim, other, false);
        scenario_set(sim, other, "k", seed);
        crash_patient(sim);
        put_back(sim, &copy, true);
        EXPECT_TRUE(sim_start(sim, other));
        start_patient(sim);
        EXPECT_TRUE(sim_run_until_true(sim, 3000, is_refused));
        EXPECT_TRUE(strstr(ask_patient(sim, "INFO raft"), "entries are gone") != NULL);
        sim_crash(sim, leader, false);
        EXPECT_FALSE(sim_wait_leader(sim, 5000));
        /* The leader's memory ends with it, the copy's knowledge of what it is does not. */
        crash_patient(sim);
        start_patient(sim);
        EXPECT_FALSE(sim_wait_leader(sim, 5000));
        start_leader(sim, leader, seed);
        end_unwell(sim, &copy);
    }
}

/* The same, and what it lacks is an election. */
TEST(copy, f47_a_copy_of_the_same_start_has_forgotten_an_election)
{
    for (uint64_t seed = 31; seed <= 34; seed++) {
        struct sim *sim = scenario_begin(3, 3, seed);
        struct sim_image copy = {0};
        const uint32_t leader = sim_leader(sim);
        patient = (leader + 1) % 3;
        sim_run_for(sim, 500);
        sim_disk_take_image(&sim->nodes[patient].disk, &copy);
        /* One of the two that are left gets the other's vote. */
        sim_crash(sim, leader, false);
        EXPECT_TRUE(sim_wait_leader(sim, 5000));
        crash_patient(sim);
        put_back(sim, &copy, true);
        start_patient(sim);
        EXPECT_TRUE(sim_run_until_true(sim, 3000, is_refused));
        EXPECT_TRUE(strstr(ask_patient(sim, "INFO raft"), "it forgot") !=
                    NULL); /* its term, or its vote */
        /* Two of three are up, and yet nothing is taken. */
        sim_run_for(sim, 2000);
        EXPECT_TRUE(ask_patient(sim, "SET k 1")[0] != '+');
        EXPECT_TRUE(sim_start(sim, leader));
        EXPECT_TRUE(sim_wait_leader(sim, 5000));
        end_unwell(sim, &copy);
    }
}

/* A start that nobody has met is announced again: it is no copy, whatever the crash left of the files. */
TEST(copy, a_start_that_nobody_met_is_the_same_one_again)
{
    for (uint64_t seed = 41; seed <= 43; seed++) {
        struct sim *sim = scenario_begin(3, 3, seed);
        patient = (sim_leader(sim) + 1) % 3;
        crash_patient(sim);
        scenario_isolate(sim, patient, true, true);
        for (uint32_t i = 0; i < 5; i++) {
            start_patient(sim);
            sim_run_for(sim, 100);
            sim_crash(sim, patient, (i & 1) != 0);
        }
        sim_net_heal(sim);
        /* It dies again and again just while it is met. */
        for (uint32_t i = 0; i < 20; i++) {
            start_patient(sim);
            sim_run_for(sim, 1 + i);
            sim_crash(sim, patient, (i & 1) != 0);
        }
        start_and_serve(sim);
        scenario_set(sim, NOBODY, "k", seed);
        scenario_end(sim);
    }
}

/* ---- F48: copies at other addresses ---------------------------------------------------------------------- */

static struct peer *patient_at(struct sim *sim, uint32_t node)
{
    return peers_find(sim->nodes[node].core->peers, sim->nodes[patient].core->peers->self.node_id);
}

static void move_patient(struct sim *sim, uint16_t port)
{
    struct sim_node *node = &sim->nodes[patient];
    node->machine.port = port;
    node->config.peer_advertised = true;
    sim_machine_address(node, node->config.advertise_peer, sizeof node->config.advertise_peer);
}

static bool is_quarantined(struct sim *sim)
{
    return core_quarantined(sim->nodes[patient].core);
}

static bool votes(struct sim *sim)
{
    return serves(sim) && !is_refused(sim) && !is_quarantined(sim);
}

TEST(copy, f48_a_copy_is_refused_even_if_it_reaches_a_restarted_peer_first)
{
    for (uint64_t seed = 51; seed <= 54; seed++) {
        struct sim *sim = begin(seed, 1);
        struct sim_node *other = &sim->nodes[(patient + 1) % 3];
        sim_run_for(sim, 1000);
        const uint32_t link_count = patient_at(sim, other->id)->link_count;
        if (seed % 2 == 0) {
            sim_crash(sim, other->id, false);
            EXPECT_TRUE(sim_start(sim, other->id));
        }
        EXPECT_TRUE(sim_copy_greet(&sim->nodes[patient], other, "copy:1") != NULL);
        sim_run_for(sim, 4000);
        EXPECT_TRUE(sim_copy_greet(&sim->nodes[patient], other, "copy:1") == NULL);
        if (seed % 2 == 1) EXPECT_EQ(patient_at(sim, other->id)->link_count, link_count);

        sim_crash(sim, (patient + 2) % 3, false);
        scenario_set(sim, (patient + 2) % 3, "k", seed);
        EXPECT_TRUE(sim_start(sim, (patient + 2) % 3));
        scenario_end(sim);
    }
}

/* The copy starts several times while the original is down, and only it and the leader have the last write. */
TEST(copy, f48_a_displaced_original_votes_again_only_with_what_its_copy_acknowledged)
{
    for (uint64_t seed = 61; seed <= 68; seed++) {
        struct sim *sim = begin(seed, 5);
        struct sim_image own = {0};
        const uint32_t other = (patient + 1) % 3;
        const uint32_t leader = (patient + 2) % 3;
        sim_run_for(sim, 1000);
        crash_patient(sim);
        sim_disk_take_image(&sim->nodes[patient].disk, &own);
        move_patient(sim, 2);
        start_and_serve(sim);
        for (uint64_t i = 0; i < seed % 3 * 10; i++) {
            crash_patient(sim);
            start_and_serve(sim);
        }
        sim_crash(sim, other, false);
        scenario_set(sim, other, "k", seed);
        const uint64_t term = store_term(core_store(sim->nodes[patient].core));
        const uint64_t incarnation = sim->nodes[patient].core->peers->self.incarnation;
        crash_patient(sim);
        sim_crash(sim, leader, false);

        put_back(sim, &own, true);
        move_patient(sim, 1);
        start_patient(sim);
        EXPECT_TRUE(sim_start(sim, other));
        EXPECT_FALSE(sim_wait_leader(sim, 5000));
        EXPECT_FALSE(is_quarantined(sim));

        EXPECT_TRUE(sim_start(sim, leader));
        EXPECT_TRUE(sim_run_until_true(sim, 5000, is_quarantined));
        EXPECT_TRUE(sim->nodes[patient].core->peers->self.incarnation > incarnation);
        EXPECT_TRUE(store_term(core_store(sim->nodes[patient].core)) > term);
        if (seed % 2 == 0) {
            const uint32_t victim = seed % 4 == 0 ? patient : other;
            sim_crash(sim, victim, true);
            EXPECT_TRUE(sim_start(sim, victim));
        }
        EXPECT_TRUE(sim_run_until_true(sim, 15000, votes));
        sim->nodes[patient].is_outdated = false;
        sim_crash(sim, leader, false);
        EXPECT_EQ(scenario_get(sim, leader, "k"), seed);
        EXPECT_TRUE(sim_start(sim, leader));
        sim_image_close(&own);
        scenario_end(sim);
    }
}

TEST(copy, f48_only_a_minority_is_accepted_at_unlisted_addresses)
{
    struct sim *sim = begin(71, 1);
    const uint32_t leader = sim_leader(sim);
    sim_run_for(sim, 1000);
    for (uint32_t i = 1; i <= 2; i++) {
        patient = (leader + i) % 3;
        crash_patient(sim);
        move_patient(sim, 2);
        start_patient(sim);
        sim_run_for(sim, 5000);
        EXPECT_EQ(patient_at(sim, leader)->is_connected, i == 1);
    }
    crash_patient(sim);
    move_patient(sim, 1);
    start_and_serve(sim);
    scenario_end(sim);
}

/* Cuts both directions, without closing the connections. */
static void cut(struct sim *sim, uint32_t one, uint32_t other)
{
    sim_net_block(sim, one, other);
    sim_net_block(sim, other, one);
}

static void expect_copy_held(struct sim *sim, uint32_t at, const char *why)
{
    char cause[CLAIM_TEXT_SIZE];
    char remedy[CLAIM_TEXT_SIZE];
    struct core *core = sim->nodes[at].core;
    const struct peer *peer = patient_at(sim, at);
    struct link *link = sim_copy_greet(&sim->nodes[patient], &sim->nodes[at], "copy:1");
    EXPECT_TRUE(link != NULL);
    sim_run_for(sim, 25000);
    EXPECT_FALSE(peer->is_unlisted);
    EXPECT_TRUE(claim_is_held(core, peer));
    claim_explain(core, peer, cause, remedy);
    EXPECT_TRUE(strstr(cause, why) != NULL);
    core_link_closed(core, link);
}

TEST(copy, f48_no_copy_is_admitted_behind_a_partition_or_a_broken_link)
{
    for (uint64_t seed = 81; seed <= 84; seed++) {
        struct sim *sim = begin(seed, 1);
        const uint32_t leader = sim_leader(sim);
        const bool is_partition = seed % 2 == 0;
        sim_run_for(sim, 1000);
        cut(sim, leader, patient);
        if (is_partition) cut(sim, leader, (leader + 2) % 3);
        expect_copy_held(sim, leader, is_partition ? "too few" : "still talks to the original");
        sim_net_heal(sim);
        EXPECT_TRUE(sim_run_until_true(sim, 15000, votes));
        scenario_end(sim);
    }
}

/* The third node would still accept the original, and have a quorum with it. */
TEST(copy, f48_a_voter_that_has_not_met_the_copy_does_not_confirm_it)
{
    struct sim *sim = begin(85, 1);
    const uint32_t leader = sim_leader(sim);
    sim_run_for(sim, 1000);
    scenario_isolate(sim, patient, true, true);
    expect_copy_held(sim, leader, "too few");
    sim_net_heal(sim);
    EXPECT_TRUE(sim_run_until_true(sim, 15000, votes));
    scenario_end(sim);
}

/* A voter crashes at various moments of the poll. Whoever admits the copy relies on it to refuse the original. */
TEST(copy, f48_a_copy_is_admitted_only_after_all_voters_have_recorded_it)
{
    uint32_t pending_count = 0;
    for (uint64_t seed = 91; seed <= 98; seed++) {
        struct sim *sim = begin(seed, 1);
        const uint32_t others[] = {(patient + 1) % 3, (patient + 2) % 3};
        sim_run_for(sim, 1000);
        crash_patient(sim);
        move_patient(sim, 2);
        start_patient(sim);
        const uint64_t start_id = sim->nodes[patient].core->peers->self.start_id;
        uint32_t first = 0;
        for (uint32_t ms = 0; !patient_at(sim, others[first])->is_unlisted; ms++) {
            EXPECT_TRUE(ms < 20000);
            sim_run_for(sim, 1);
            first = patient_at(sim, others[1])->is_unlisted;
        }

        const uint32_t witness = others[first];
        const uint32_t victim = others[1 - first];
        sim_run_for(sim, seed % 4 * 100);
        const bool has_recorded = patient_at(sim, victim)->identity.start_id == start_id;
        pending_count += !has_recorded;
        sim_crash(sim, victim, true);
        for (uint32_t i = 0; i < 2 && !has_recorded; i++) {
            sim_run_for(sim, 6000);
            EXPECT_FALSE(patient_at(sim, witness)->is_connected);
            EXPECT_FALSE(serves(sim));
            sim_crash(sim, witness, true);
            EXPECT_TRUE(sim_start(sim, witness));
        }
        EXPECT_TRUE(sim_start(sim, victim));
        EXPECT_EQ(patient_at(sim, victim)->identity.start_id == start_id, has_recorded);
        EXPECT_TRUE(sim_run_until_true(sim, 15000, votes));
        scenario_end(sim);
    }
    EXPECT_TRUE(pending_count > 0);
}

/* The missing voter could be elected by the original and a member that is cut off from the original. */
TEST(copy, f48_three_of_five_voters_admit_no_copy)
{
    struct sim *sim = scenario_begin(5, 5, 99);
    const uint32_t leader = sim_leader(sim);
    const uint32_t missing = (leader + 2) % 5;
    patient = (leader + 1) % 5;
    sim_run_for(sim, 1000);
    sim_crash(sim, missing, false);
    crash_patient(sim);
    move_patient(sim, 2);
    start_patient(sim);
    sim_run_for(sim, 15000);
    EXPECT_FALSE(patient_at(sim, leader)->is_unlisted);
    EXPECT_TRUE(sim_start(sim, missing));
    EXPECT_TRUE(sim_run_until_true(sim, 15000, votes));
    scenario_end(sim);
}
