/* Tests of KV.MEMBER and KV.JOIN on three nodes: what is agreed comes true, and what is refused changes nothing. */
#include "node/engine/cluster_version.h"
#include "node/metadata/bootstrap/removal.h"
#include "node/replication/membership/conf_change.h"
#include "tests/node/comers.h"

static struct trio trio;

static const char *ask(int at, const char *text)
{
    return trio_ask(&trio, at, text, 300);
}

static void expect_answer(int at, const char *command, const char *part)
{
    char line[256];
    (void)snprintf(line, sizeof line, "%s\r\n", command);
    const char *answer = ask(at, line);
    if (strstr(answer, part) == NULL) fail_msg("%s: %s, expected %s", command, answer, part);
}

/* A cluster of a alone; b and c are no members, and not started as such. */
static void open_one(void)
{
    open_first(&trio, 1);
    freeze(&trio, 1);
    freeze(&trio, 2);
}

static const char *const adds[NODES] = {NULL, "KV.MEMBER ADD b 127.0.0.1:7102",
                                        "KV.MEMBER ADD c 127.0.0.1:7103"};

static void let_in(int leader, int at)
{
    expect_answer(leader, adds[at], "ok");
    join_as_host(&trio, leader, at);
    trio_run(&trio, 6000);
}

static uint32_t count_voters(int at)
{
    return peers_voters(core_at(&trio, at)->peers);
}

TEST(member, who_was_expected_joins_and_votes_by_itself)
{
    open_one();
    expect_set(&trio, 0);
    expect_answer(0, "KV.JOIN b 127.0.0.1:7102 77 9",
                  "-WAIT this node is not expected yet: run `kvctl member add b 127.0.0.1:7102`");
    expect_answer(0, "KV.MEMBER ADD b 127.0.0.1:7102 DRYRUN",
                  "b would be expected at 127.0.0.1:7102");
    expect_answer(0, "KV.JOIN b 127.0.0.1:7102 77 9", "-WAIT this node is not expected yet");
    expect_answer(0, "KV.MEMBER ADD b 127.0.0.1:7102", "two voters: if either stops");
    expect_answer(0, "KV.MEMBER LIST", "start it with --join");
    join_as_host(&trio, 0, 1);
    /* The other one of two that have the same name. */
    expect_answer(0, "KV.JOIN b 127.0.0.1:7102 78 9", "-WAIT b is a member with another data");
    trio_run(&trio, 6000);
    EXPECT_EQ(count_voters(0), 2);
    EXPECT_EQ(count_voters(1), 2);
    expect_kept(&trio, 1);
    let_in(0, 2);
    EXPECT_EQ(count_voters(1), 3);
    expect_kept(&trio, 2);
    trio_close(&trio);
}

TEST(member, who_is_expected_is_corrected_by_adding_it_again)
{
    struct conf_change rows[CONF_CHANGE_MAX];
    open_one();
    expect_answer(0, "KV.MEMBER ADD B 127.0.0.1:7102", "B is expected");
    expect_answer(0, "KV.MEMBER PROMOTE b", "B has not joined yet: run `kvctl member add` again");
    expect_answer(0, "KV.MEMBER ADD b 127.0.0.1:7102", "b is expected");
    EXPECT_EQ(conf_change_list(core_at(&trio, 0), rows), 1);
    EXPECT_TEXT(rows[0].name, "b");
    trio_close(&trio);
}

TEST(member, nobody_is_expected_at_the_address_of_another_one)
{
    trio_open(&trio);
    expect_answer(0, "KV.MEMBER ADD d 127.0.0.1:7104", "d is expected");
    expect_answer(0, "KV.MEMBER ADD e 127.0.0.1:7104",
                  "-REFUSED address_used 127.0.0.1:7104 is the address of d");
    freeze(&trio, 2);
    trio_run(&trio, 1000);
    expect_answer(0, "KV.MEMBER REPLACE c 127.0.0.1:7102", "is the address of b");
    expect_answer(0, "KV.MEMBER REPLACE c 127.0.0.1:7104", "is the address of d");
    EXPECT_EQ(count_voters(0), 3);
    expect_answer(0, "KV.MEMBER REPLACE c", "c is expected");
    expect_answer(0, "KV.MEMBER REPLACE c", "c is expected");
    trio_close(&trio);
}

TEST(member, a_learner_stays_one_until_it_is_promoted)
{
    open_one();
    expect_answer(0, "KV.MEMBER ADD b 127.0.0.1:7102 LEARNER", "ok");
    join_as_host(&trio, 0, 1);
    trio_run(&trio, 6000);
    EXPECT_EQ(count_voters(0), 1);
    expect_answer(0, "KV.MEMBER LIST", "learner");
    struct buf text = {0};
    outage_describe(core_at(&trio, 0), &text);
    buf_u8(&text, 0);
    EXPECT_TEXT((const char *)text.data, "2 of 2 nodes reachable, 1 voter needed");
    buf_close(&text);
    expect_answer(0, "KV.MEMBER PROMOTE b DRYRUN", "ok");
    trio_run(&trio, 500);
    EXPECT_EQ(count_voters(0), 1);
    expect_answer(0, "KV.MEMBER PROMOTE b", "ok");
    trio_run(&trio, 500);
    EXPECT_EQ(count_voters(0), 2);
    expect_answer(0, "KV.MEMBER PROMOTE b", "-REFUSED invalid nothing would change");
    trio_close(&trio);
}

TEST(member, who_is_removed_lets_its_clients_go_and_ends)
{
    char text[REMOVAL_TEXT_SIZE];
    trio_open(&trio);
    expect_set(&trio, 0);
    expect_answer(1, "KV.MEMBER REMOVE c DRYRUN", "ok");
    expect_answer(1, "KV.MEMBER REMOVE c", "ok");
    for (int i = 0; i < 100 && !core_stopped(core_at(&trio, 2)); i++) trio_run(&trio, 100);
    EXPECT_TRUE(core_removed(core_at(&trio, 2)));
    EXPECT_EQ(count_voters(0), 2);
    expect_answer(0, "KV.MEMBER REMOVE c", "-REFUSED not_found c was removed already");
    expect_answer(0, "KV.MEMBER ADD c 127.0.0.1:7103", "-REFUSED name_used c was removed on 20");
    expect_answer(0, "KV.JOIN c 127.0.0.1:7103 77 9", "-WAIT c was removed on 20");
    struct disk *disk = &trio.members[2].disk.disk;
    EXPECT_EQ(removal_read(disk, text), ERR_NOT_FOUND);
    EXPECT_EQ(removal_run(disk, "c", text), OK);
    EXPECT_TEXT(text, "c was removed from its cluster; its data are in removed-1");
    struct identity identity;
    char message[512];
    EXPECT_EQ(identity_read(disk, &identity, message), ERR_NOT_FOUND);
    trio_close(&trio);
}

/* It never stands for election, so that it sends nothing when nobody sends anything to it. */
TEST(member, a_learner_that_is_removed_hears_of_it)
{
    open_one();
    expect_answer(0, "KV.MEMBER ADD b 127.0.0.1:7102 LEARNER", "ok");
    join_as_host(&trio, 0, 1);
    trio_run(&trio, 3000);
    expect_answer(0, "KV.MEMBER REMOVE b", "ok");
    trio_run(&trio, 15000);
    EXPECT_TRUE(core_removed(core_at(&trio, 1)));
    trio_close(&trio);
}

/* What the wish rests on is a later level than that of the time of day. */
TEST(member, a_wish_is_logged_with_what_all_understand_whatever_comes_beside_it)
{
    open_one();
    core_at(&trio, 0)->identity->is_new_cluster = false;
    const char *answer = ask(0, "KV.MEMBER ADD b 127.0.0.1:7102\r\n"
                                "SET k v PXAT 99999999999999\r\n");
    EXPECT_TRUE(strstr(answer, "+OK") != NULL);
    EXPECT_EQ(cluster_version_logged(core_at(&trio, 0)->shard), WIRE_LEVEL_MEMBERS);
    trio_close(&trio);
}

/* Both wait for the same entry to be applied, and are carried out in one turn then. */
TEST(member, of_two_joiners_of_one_name_that_ask_at_once_one_is_let_in)
{
    static const char second[] = "KV.JOIN b 127.0.0.1:7102 78 9\r\n";
    open_one();
    expect_answer(0, "KV.MEMBER ADD b 127.0.0.1:7102", "ok");
    struct session *session = core_client_open(core_at(&trio, 0), &trio.members[1].client,
                                               CLIENT_MODE_STANDALONE, "127.0.0.1:2");
    say(&trio, 0, "SET k v\r\nKV.JOIN b 127.0.0.1:7102 77 9\r\n");
    core_client_bytes(core_at(&trio, 0), session, (const uint8_t *)second, strlen(second));
    trio_run(&trio, 300);
    EXPECT_TRUE(strncmp(heard(&trio, 1), "-WAIT b is a member with another data", 37) == 0);
    core_client_closed(core_at(&trio, 0), session);
    trio_close(&trio);
}

TEST(member, a_leader_that_is_removed_hands_over_first)
{
    trio_open(&trio);
    expect_set(&trio, 0);
    expect_answer(0, "KV.MEMBER REMOVE a", "hand_over");
    for (int i = 0; i < 100 && !core_stopped(core_at(&trio, 0)); i++) trio_run(&trio, 100);
    EXPECT_TRUE(core_removed(core_at(&trio, 0)));
    EXPECT_EQ(count_voters(1), 2);
    expect_kept(&trio, 1);
    trio_close(&trio);
}

TEST(member, a_lost_disk_is_replaced_under_the_same_name_and_address)
{
    trio_open(&trio);
    expect_set(&trio, 0);
    expect_answer(0, "KV.MEMBER REPLACE c", "-REFUSED alive c is still running: stop it first");
    freeze(&trio, 2);
    trio_run(&trio, 500);
    expect_answer(0, "KV.JOIN c 127.0.0.1:7103 77 9", "-WAIT c is a member with another data");
    expect_answer(0, "KV.MEMBER REPLACE c", "with an empty data directory");
    trio_run(&trio, 500);
    EXPECT_EQ(count_voters(0), 2);
    join_as_host(&trio, 0, 2);
    trio_run(&trio, 6000);
    EXPECT_EQ(count_voters(0), 3);
    expect_kept(&trio, 2);
    trio_close(&trio);
}

TEST(member, an_uncommitted_removal_is_not_listed_yet)
{
    trio_open(&trio);
    freeze(&trio, 2);
    trio_run(&trio, 500);
    const struct replica *leader = core_at(&trio, 0)->shard->replica;
    say(&trio, 0, "KV.MEMBER REPLACE c\r\n");
    for (int i = 0; i < 300 && strstr(heard(&trio, 0), "ok") == NULL; i++) trio_run(&trio, 1);
    trio.members[0].to[1].is_swallowed = true;
    for (int i = 0; i < 300 && !replica_is_changing(leader); i++) trio_run(&trio, 1);
    say(&trio, 0, "KV.MEMBER LIST\r\n");
    trio_run(&trio, 10);
    EXPECT_TRUE(replica_is_changing(leader));
    trio.members[0].to[1].is_swallowed = false;
    trio_run(&trio, 500);
    EXPECT_TRUE(strstr(heard(&trio, 0), "is being removed") != NULL);
    expect_answer(0, "KV.MEMBER LIST", "*3\r\n");
    trio_close(&trio);
}

/* The others were started again since, so that they do not know whether it was upgraded. */
TEST(member, who_was_lost_before_the_first_change_can_be_replaced)
{
    trio_open(&trio);
    core_at(&trio, 2)->peers->self_level = WIRE_LEVEL_CLOCK;
    trio_run(&trio, 500);
    expect_set(&trio, 0);
    freeze(&trio, 2);
    start_member(&trio, 1);
    start_member(&trio, 0);
    EXPECT_TRUE(runs_until_it_leads(&trio, 0, 10000));
    /* It has only just begun to lead, which passes. This does not. */
    expect_answer(0, "KV.MEMBER ADD b 127.0.0.1:7109", "-REFUSED name_used b is a member");
    expect_answer(0, "KV.MEMBER ADD d 127.0.0.1:7104", "-REFUSED too_old c has not yet reported");
    trio_run(&trio, 1000);
    expect_answer(0, "KV.MEMBER ADD d 127.0.0.1:7104", "-REFUSED too_old c has not yet reported");
    expect_answer(0, "KV.MEMBER REPLACE c", "kvctl upgrade finalize");
    expect_answer(0, "KV.FINALIZE 9 FORCE", ":1");
    expect_answer(0, "KV.MEMBER REPLACE c", "ok");
    trio_run(&trio, 500);
    EXPECT_EQ(count_voters(0), 2);
    trio_close(&trio);
}

TEST(member, who_is_replaced_twice_is_expected_once)
{
    trio_open(&trio);
    freeze(&trio, 2);
    trio_run(&trio, 500);
    expect_answer(0, "KV.MEMBER REPLACE c", "ok");
    expect_answer(0, "KV.MEMBER REPLACE c", "ok");
    trio_run(&trio, 500);
    /* a, b, and the one c that is to come. */
    expect_answer(0, "KV.MEMBER LIST", "*3\r\n");
    trio_close(&trio);
}

TEST(member, a_repeated_replace_spares_a_node_that_is_starting)
{
    trio_open(&trio);
    freeze(&trio, 2);
    trio_run(&trio, 500);
    expect_answer(0, "KV.MEMBER REPLACE c", "ok");
    trio_run(&trio, 500);
    EXPECT_TRUE(ask(0, "KV.JOIN c 127.0.0.1:7103 77 9\r\n")[0] != '-');
    for (int i = 0; i < 2; i++) {
        expect_answer(0, "KV.MEMBER REPLACE c", "-REFUSED alive c has just joined");
        trio_run(&trio, 3000);
    }
    expect_answer(0, "KV.MEMBER REPLACE c", "c is expected");
    trio_close(&trio);
}

TEST(member, what_would_stop_the_cluster_is_refused)
{
    trio_open(&trio);
    freeze(&trio, 2);
    trio_run(&trio, 1500);
    expect_answer(0, "KV.MEMBER REMOVE b", "-REFUSED would_stop removing b leaves a and c");
    expect_answer(0, "KV.MEMBER REMOVE nobody", "-REFUSED not_found");
    expect_answer(0, "KV.MEMBER ADD b 127.0.0.1:7109", "-REFUSED name_used b is a member");
    expect_answer(0, "KV.MEMBER ADD d 127.0.0.1:7102", "-REFUSED address_used");
    expect_answer(0, "KV.MEMBER ADD d 127.0.0.1", "-REFUSED invalid d at 127.0.0.1: its port");
    expect_answer(0, "KV.MEMBER ADD d+ 127.0.0.1:7104", "letters, digits, '.', '_' and '-'");
    expect_answer(0, "KV.MEMBER ADD d 127.0.0.1:7104 VOTER", "-ERR syntax error");
    EXPECT_EQ(count_voters(0), 3);
    trio_close(&trio);
}

TEST(member, another_address_is_in_the_log_and_dialled)
{
    trio_open(&trio);
    expect_answer(1, "KV.MEMBER ADDRESS c 127.0.0.1:7109", "ok");
    trio_run(&trio, 500);
    for (int at = 0; at < 2; at++) {
        const struct peer *peer = peers_find(core_at(&trio, at)->peers,
                                             core_at(&trio, 2)->identity->node_id);
        EXPECT_TEXT(peer->listed_address, "127.0.0.1:7109");
    }
    trio_close(&trio);
}

/* What was agreed about c says where it was when it joined. */
TEST(member, who_has_moved_is_replaced_where_it_was_last)
{
    open_one();
    let_in(0, 1);
    let_in(0, 2);
    expect_answer(0, "KV.MEMBER ADDRESS c 127.0.0.1:7109", "ok");
    trio_run(&trio, 500);
    freeze(&trio, 2);
    trio_run(&trio, 1500);
    expect_answer(0, "KV.MEMBER REPLACE c DRYRUN", "c would be expected at 127.0.0.1:7109");
    expect_answer(0, "KV.MEMBER REMOVE c", "ok");
    trio_run(&trio, 1500);
    expect_answer(0, "KV.MEMBER REMOVE c", "-REFUSED not_found c was removed already");
    expect_answer(0, "KV.MEMBER REPLACE c", "c is expected at 127.0.0.1:7109");
    expect_answer(0, "KV.MEMBER LIST", "*3\r\n");
    trio_close(&trio);
}

TEST(member, who_comes_at_the_address_of_a_member_is_told)
{
    open_one();
    expect_answer(0, "KV.JOIN b 127.0.0.1:7101 77 9", "-WAIT 127.0.0.1:7101 is the address of a:");
    trio_close(&trio);
}

static void remove_for_good(int leader, int at)
{
    char line[64];
    (void)snprintf(line, sizeof line, "KV.MEMBER REMOVE %s", member_names[at]);
    expect_answer(leader, line, at == leader ? "hand_over" : "ok");
    for (int i = 0; i < 100 && !core_stopped(core_at(&trio, at)); i++) trio_run(&trio, 100);
    EXPECT_TRUE(core_removed(core_at(&trio, at)));
    freeze(&trio, at);
}

/* c sleeps while both others are exchanged for one whom it never met. */
TEST(member, who_slept_while_all_others_were_replaced_finds_the_new_ones)
{
    open_one();
    let_in(0, 1);
    expect_answer(0, "KV.MEMBER ADD c 127.0.0.1:7103 LEARNER", "ok");
    join_as_host(&trio, 0, 2);
    trio_run(&trio, 3000);
    freeze(&trio, 2);
    remove_for_good(0, 1);
    expect_answer(0, "KV.MEMBER REPLACE b", "ok");
    join_as_host(&trio, 0, 1);
    trio_run(&trio, 6000);
    remove_for_good(0, 0);
    expect_set(&trio, 1);
    EXPECT_FALSE(knows(&trio, 2, 1));
    thaw(&trio, 2);
    /* It first waits for its own leader, because the new node could belong to a drill. */
    trio_run(&trio, 3000 + 4 * (uint32_t)core_at(&trio, 2)->config->election_timeout_ms);
    trio_run(&trio, 3000);
    EXPECT_TRUE(knows(&trio, 2, 1));
    expect_kept(&trio, 2);
    trio_close(&trio);
}

TEST(member, names_of_those_who_went_first_are_free_again)
{
    struct conf_change row = {.state = CONF_CHANGE_GONE};
    char line[64];
    trio_open(&trio);
    expect_answer(0, "KV.MEMBER ADD d 127.0.0.1:7104", "ok");
    expect_answer(0, "KV.MEMBER REMOVE d", "ok");
    for (uint32_t i = 0; i < CONF_CHANGE_GONE_MAX + 3; i++) {
        row.id = 100 + i;
        row.removed_ms = 1 + i;
        (void)snprintf(row.name, sizeof row.name, "old%u", i);
        (void)snprintf(row.address, sizeof row.address, "127.0.0.1:%u", 9000 + i);
        conf_change_put(core_at(&trio, 0), &row);
    }
    trio_run(&trio, 1500);
    expect_answer(0, "KV.MEMBER ADD old2 127.0.0.1:7104", "ok");
    expect_answer(0, "KV.MEMBER ADD old3 127.0.0.1:7105", "-REFUSED name_used");
    for (uint32_t i = 0; i < 40; i++) {
        (void)snprintf(line, sizeof line, "KV.MEMBER ADD new%u 127.0.0.1:%u\r\n", i, 9100 + i);
        (void)trio_ask(&trio, 0, line, 100);
    }
    expect_answer(0, "KV.MEMBER ADD last 127.0.0.1:7199",
                  "-REFUSED full too many nodes are waiting");
    trio_close(&trio);
}
